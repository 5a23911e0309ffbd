package upkeep

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

const (
	// groupAge is how long a Kafka group keeps its cursors without members and commits.
	groupAge = 7 * 24 * time.Hour
	// unusedGroupAge replaces groupAge for a group without cursors. Console consumers leave one at each run.
	unusedGroupAge = 10 * time.Minute

	groupsInterval = 5 * time.Minute
)

// Groups deletes idle Kafka groups, with their own cursors. Native cursors of the same name stay.
type Groups struct {
	HasSpace  func() bool                  // as for Ticks
	HasReader func(*machine.Consumer) bool // a native client is reading the cursor
	Logger    hclog.Logger
}

// Run deletes the groups while this node leads.
func (x Groups) Run(ctx context.Context, n lead.Node) {
	var lastTerm uint64
	lead.Repeat(ctx, groupsInterval, func(ctx context.Context) {
		term, isLeader := n.Term()
		if !isLeader {
			return
		}
		if term != lastTerm {
			// The cluster may have been down for a week, so the consumers get one interval to return.
			lastTerm = term
			return
		}
		if err := x.sweep(ctx, n); err != nil {
			x.Logger.Debug("the leader could not expire groups", "err", err) // the next round tries again
		}
	})
}

func (x Groups) sweep(ctx context.Context, n lead.Node) (err error) {
	isFull := false
	for g := range n.Catalog().Consumers.GroupsFrom("") {
		switch {
		case !x.HasSpace():
			// A full disk refuses commits and joins, so groups only seem idle.
			return nil
		case g.MemberCount > 0:
		case g.ActiveAt != 0:
			err = x.expire(ctx, n, &g)
		case g.HasRow || !isFull && len(expirableCursors(n.Catalog(), g.Name)) > 0:
			// The group comes from a restore or a promotion, so its idle time begins now.
			change := entry.GroupChange{Name: g.Name, Version: g.Version, GroupHead: g.GroupHead, Time: n.Now().Stamp.UnixNano()}
			var v machine.Verdict
			v, err = n.Propose(ctx, entry.ChangeGroup(change), change.String())
			isFull = isFull || v == machine.GroupsFull
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// expire deletes a group without members, if it has been idle for long enough. The state machine checks that again.
func (x Groups) expire(ctx context.Context, n lead.Node, g *catalog.KafkaGroup) error {
	d := entry.GroupDeletion{Name: g.Name, Version: g.Version, WithGroup: true}
	hasCursors := len(n.Catalog().Consumers.CursorsNamed(g.Name)) > 0
	age := unusedGroupAge
	if hasCursors {
		age = groupAge
	}
	d.IdleBefore = n.Now().Cutoff(age).UnixNano()
	if max(g.ActiveAt, 0) >= d.IdleBefore {
		return nil
	}
	if hasCursors { // a cursor that has appeared since must not go by the shorter age
		for _, k := range expirableCursors(n.Catalog(), g.Name) {
			if x.HasReader(k) {
				// A native client has taken over from the group, but has had no record to commit yet.
				return nil
			}
			d.Topics = append(d.Topics, k.Topic)
		}
	}
	for data := range d.Entries {
		if v, err := n.Propose(ctx, data, d.String()); err != nil || v != machine.Accepted {
			return err
		}
	}
	if len(d.Topics) > 0 {
		x.Logger.Info("deleted a Kafka group that has had no members or commits for seven days", "group", g.Name, "cursors", len(d.Topics))
	}
	return nil
}

// expirableCursors returns the cursors that go with a group. A mirror's copies follow their source instead.
func expirableCursors(c *catalog.Catalog, group string) (cursors []*machine.Consumer) {
	kafkas, _ := c.Consumers.CursorsByOwner(group)
	for _, k := range kafkas {
		if t, err := c.Find(k.Topic); err == nil && !t.IsCopy() {
			cursors = append(cursors, k)
		}
	}
	return cursors
}
