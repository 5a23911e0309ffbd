package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// prepare begins a rebalance because of a member, unless the group is gathering its members already.
func (g *group) prepare(id, why string) {
	if g.State == entry.GroupPreparing {
		return
	}
	g.State = entry.GroupPreparing
	g.cause = memberCause(id, why)
	g.deadline = g.after(g.rebalanceTimeout())
	for _, m := range g.members.rows {
		if m.syncing != nil {
			refuse(g, m.syncing, errRebalancing)
			g.touch(m.ID).syncing = nil
		}
	}
}

func memberCause(id, why string) string { return fmt.Sprintf("member %q %s", id, why) }

func (g *group) rebalanceTimeout() time.Duration {
	longest := minRebalance
	for _, m := range g.members.rows {
		longest = max(longest, m.RebalanceTimeout)
	}
	return longest
}

// completeIfJoined starts the next generation if the group waits for nobody. It runs at the end of a step, so that
// members which come together share a generation.
func (g *group) completeIfJoined() {
	awaitsInvited := len(g.invited.rows) > 0 && len(g.members.rows) > 0
	if g.State != entry.GroupPreparing || awaitsInvited {
		return
	}
	for _, m := range g.members.rows {
		if m.joining == nil {
			return
		}
	}
	g.endJoins()
}

// endJoins starts the next generation with the members that have joined. An absent static member stays until its session ends.
func (g *group) endJoins() {
	for _, m := range g.members.rows {
		if m.joining == nil && m.InstanceID == "" {
			g.remove(m, errUnknownMember)
		}
	}
	if len(g.members.rows) == 0 {
		g.phase = phase{GroupHead: entry.GroupHead{Type: g.Type, State: entry.GroupEmpty, ProtocolType: g.ProtocolType, Generation: g.Generation + 1}}
		return
	}
	g.deadline = g.after(g.rebalanceTimeout())
	leader := g.electLeader()
	if leader == nil {
		return // nobody could assign, so wait once more
	}
	g.State = entry.GroupCompleting
	g.Generation++
	g.Leader = leader.ID
	g.Protocol = g.selectProtocol()
	for id, m := range g.members.rows {
		g.members.edit(id).owesSync = m.joining != nil
		if m.joining != nil {
			respond(g, m.joining, g.generationFor(id))
			g.touch(id).joining = nil
		}
	}
}

// electLeader returns the previous leader if it has joined, else the member that joined first, else nil.
func (g *group) electLeader() *member {
	var first *member
	for _, m := range g.members.rows {
		switch {
		case m.joining == nil:
		case m.ID == g.Leader:
			return m
		case first == nil || m.turn < first.turn:
			first = m
		}
	}
	return first
}

func (g *group) generationFor(id string) Joined {
	joined := Joined{Generation: int32(g.Generation), Protocol: g.Protocol, Leader: g.Leader}
	if id == g.Leader {
		for _, m := range g.members.rows {
			joined.Members = append(joined.Members, m.Member)
		}
		slices.SortFunc(joined.Members, func(a, b entry.Member) int { return cmp.Compare(a.ID, b.ID) })
	}
	return joined
}
