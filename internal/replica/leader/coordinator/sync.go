package coordinator

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// Sync asks for a member's assignment.
type Sync struct {
	Member                 MemberName
	Generation             int32
	ProtocolType, Protocol string            // what the member expects, or empty
	Assignments            map[string]string // by member id; only those of the group's leader count
	Creator                uint64            // as in Join
}

// Synced is a member's assignment.
type Synced struct{ ProtocolType, Protocol, Assignment string }

// Sync returns a member's assignment. It waits until the group's leader has sent the assignments, and they are committed.
func (c *Coordinator) Sync(ctx context.Context, name string, s Sync) (Synced, error) {
	size := 0
	for id, assignment := range s.Assignments {
		size += assignmentOverhead + len(id) + len(assignment)
	}
	release, err := c.requests.take(s.Creator, size)
	if err != nil {
		return Synced{}, err
	}
	defer release()
	return ask(ctx, c, name, size, func(g *group, w waiter[Synced]) error { return g.sync(s, w) })
}

func (g *group) sync(s Sync, w waiter[Synced]) error {
	if err := g.checkCurrent(s.Member, s.Generation); err != nil {
		return err
	}
	isOtherType := s.ProtocolType != "" && s.ProtocolType != g.ProtocolType
	if isOtherType || s.Protocol != "" && s.Protocol != g.Protocol {
		return kafkaerr.New(kerr.InconsistentGroupProtocol, "the generation has the protocol %q of the type %q", g.Protocol, g.ProtocolType)
	}
	if g.State == entry.GroupPreparing {
		return errRebalancing
	}
	if g.State == entry.GroupCompleting && s.Member.ID == g.Leader {
		if err := g.assign(s.Assignments); err != nil {
			return err
		}
	}
	m := g.touch(s.Member.ID)
	m.owesSync = false
	if g.State == entry.GroupStable {
		respond(g, w, Synced{g.ProtocolType, g.Protocol, m.Assignment})
		return nil
	}
	refuse(g, m.syncing, errRebalancing) // one call waits for each member (G5)
	m.syncing = w
	return nil
}

// assign makes the group stable. A member that the leader has left out gets an empty assignment.
func (g *group) assign(assignments map[string]string) error {
	size := 0
	for id, m := range g.members.rows {
		size += m.Size() - len(m.Assignment) + len(assignments[id])
	}
	if err := checkGroupBytes(size); err != nil {
		return err
	}
	g.State = entry.GroupStable
	for id, m := range g.members.rows {
		g.members.edit(id).Assignment = assignments[id]
		if m.syncing != nil {
			respond(g, m.syncing, Synced{g.ProtocolType, g.Protocol, assignments[id]})
			g.touch(id).syncing = nil
		}
	}
	return nil
}

// endSyncs removes the members that have not asked for their assignments. Nobody would do their work.
func (g *group) endSyncs() {
	g.deadline = time.Time{}
	for _, m := range g.members.rows {
		if m.owesSync {
			g.dismiss(m, "has not asked for its assignment within the rebalance timeout")
		}
	}
}
