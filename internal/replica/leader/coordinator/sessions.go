package coordinator

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// Heartbeat extends a member's session. It returns REBALANCE_IN_PROGRESS if the member must join again.
func (c *Coordinator) Heartbeat(ctx context.Context, name string, from MemberName, generation int32) error {
	_, err := ask(ctx, c, name, 0, func(g *group, w waiter[struct{}]) error {
		if err := g.checkCurrent(from, generation); err != nil {
			return err
		}
		g.touch(from.ID)
		if g.State == entry.GroupPreparing {
			return errRebalancing
		}
		respond(g, w, struct{}{})
		return nil
	})
	return err
}

// Leave removes members, and returns nil or a refusal for each. An instance id suffices to name a static member.
func (c *Coordinator) Leave(ctx context.Context, name string, leaving []MemberName) ([]error, error) {
	if len(leaving) > entry.MaxMembers {
		return nil, kafkaerr.New(kerr.InvalidRequest, "the request names %d members, and a group has at most %d", len(leaving), entry.MaxMembers)
	}
	return ask(ctx, c, name, 0, func(g *group, w waiter[[]error]) error {
		refusals := make([]error, len(leaving))
		for i, m := range leaving {
			refusals[i] = g.leave(m)
		}
		respond(g, w, refusals)
		return nil
	})
}

func (g *group) leave(name MemberName) error {
	if g.invited.rows[name.ID] != nil {
		g.invited.remove(name.ID)
		return nil
	}
	if static := g.instance(name.InstanceID); static != nil && name.ID == "" {
		name.ID = static.ID
	}
	m, err := g.find(name)
	if err != nil {
		return err
	}
	g.dismiss(m, "has left")
	return nil
}

// dismiss removes a member, and lets the others share its work.
func (g *group) dismiss(m *member, why string) {
	g.remove(m, errUnknownMember)
	if g.Type == entry.ConsumerGroup {
		g.beginEpoch(memberCause(m.ID, why))
	} else {
		g.prepare(m.ID, why)
	}
}

// touch gives a member a full session from the end of the step. It returns the member for further changes.
func (g *group) touch(id string) *member {
	m := g.members.edit(id)
	m.expires = time.Time{}
	m.silentSince = time.Time{}
	return m
}

// hurryFormerSelves shortens the sessions of the members that a newcomer may have been before an outage. A client whose session
// has passed gives up its id, and the group would wait a whole session for that. A live client with the same name on the same host
// keeps its place, since it sends a heartbeat within a third of its session.
func (g *group) hurryFormerSelves(newcomer *entry.Member) {
	for id, m := range g.members.rows {
		isSameClient := m.ClientID != "" && m.ClientID == newcomer.ClientID && m.ClientHost == newcomer.ClientHost
		if !isSameClient || m.InstanceID != "" || m.silentSince.IsZero() {
			continue
		}
		patience := max(m.SessionTimeout/3, minSession)
		g.members.edit(id).expires = g.after(max(patience-time.Since(m.silentSince), 0))
	}
}

// after returns the end of a timeout that starts now, and makes sure that the runner wakes by then.
func (g *group) after(timeout time.Duration) time.Time {
	end := time.Now().Add(timeout)
	g.wakeBy(end)
	return end
}

func (g *group) wakeBy(t time.Time) {
	if g.due.IsZero() || t.Before(g.due) {
		g.due = t
	}
}

func (g *group) isDue(asOf time.Time) bool { return !g.due.IsZero() && !g.due.After(asOf) }

// renew starts all timeouts again, between two steps. It is for a time in which this node could not serve the members (G3).
func (g *group) renew() {
	g.due = time.Time{}
	for id := range g.members.rows {
		m := g.touch(id)
		m.silentSince = time.Now()
		if len(m.Revoking) > 0 {
			m.revokeBy = g.after(max(m.RebalanceTimeout, minSession))
		}
	}
	// Members may have to reconnect first. This also spaces the attempts to commit an expiry.
	g.deadline = g.after(max(g.rebalanceTimeout(), minSession))
	g.keep()
}

// expire ends the timeouts that had passed at the given time, and finds the next one.
func (g *group) expire(asOf time.Time) {
	g.due = time.Time{}
	hasPassed := func(t time.Time) bool {
		if t.After(asOf) {
			g.wakeBy(t)
			return false
		}
		return !t.IsZero()
	}
	for id, until := range g.invited.rows {
		if hasPassed(*until) {
			g.invited.remove(id)
		}
	}
	for _, m := range g.members.rows {
		if m.joining == nil && m.syncing == nil && hasPassed(m.expires) {
			g.dismiss(m, "has sent no heartbeat within its session timeout")
		} else if hasPassed(m.revokeBy) {
			g.dismiss(m, "has not given up its partitions within the rebalance timeout")
		}
	}
	switch {
	case !hasPassed(g.deadline):
	case g.State == entry.GroupPreparing:
		g.endJoins()
	default:
		g.endSyncs()
	}
}
