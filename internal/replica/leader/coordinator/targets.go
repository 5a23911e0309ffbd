package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// beginEpoch follows a change of the members or their subscriptions. The next heartbeat computes the targets, so that removing
// a member never needs space.
func (g *group) beginEpoch(cause string) {
	if g.State == entry.GroupStable || g.State == entry.GroupEmpty {
		g.cause = cause
	}
	if g.State != entry.GroupAssigning {
		g.Generation++
	}
	g.State = entry.GroupAssigning
	if len(g.members.rows) == 0 {
		g.State = entry.GroupEmpty
		g.Protocol = uniformAssignor
	}
	g.changedAt = time.Now()
	g.doubtTargets()
}

func (g *group) doubtTargets() { g.targetsFor = catalog.TopicsVersion{} }

// updateTargets computes the targets if their inputs may have changed. Equal targets begin no epoch, so neither an unrelated
// topic nor a new leader rebalances the group (KF7).
func (g *group) updateTargets(topics *catalog.Catalog) {
	version := topics.TopicsVersion()
	if version == g.targetsFor {
		return
	}
	members := slices.SortedFunc(maps.Values(g.members.rows), compareMembers)
	previous := make([]entry.Partitions, len(members))
	for i, m := range members {
		previous[i] = m.Target
	}
	g.Protocol = selectAssignor(members)
	for i, target := range assignors[g.Protocol](subscribedTopics(topics, members), previous) {
		if !slices.Equal(target, previous[i]) {
			g.beginEpoch("its topics, their partitions or the permissions on them have changed")
			g.members.edit(members[i].ID).Target = target
		}
	}
	if g.State == entry.GroupAssigning {
		g.State = entry.GroupReconciling
	}
	g.targetsFor = version
}

// compareMembers is Kafka's order. Static members come first, and keep their rank when they restart.
func compareMembers(a, b *member) int {
	switch {
	case a.InstanceID == b.InstanceID:
		return cmp.Compare(a.ID, b.ID)
	case a.InstanceID == "":
		return 1
	case b.InstanceID == "":
		return -1
	}
	return cmp.Compare(a.InstanceID, b.InstanceID)
}

// selectAssignor returns the assignor that most members ask for.
func selectAssignor(members []*member) string {
	votes := map[string]int{}
	for _, m := range members {
		votes[m.Subscription.Assignor]++
	}
	if votes[rangeAssignor] > votes[uniformAssignor] {
		return rangeAssignor
	}
	return uniformAssignor
}

// subscribedTopics returns the existing topics that any of the members wants, sorted by id.
func subscribedTopics(topics *catalog.Catalog, members []*member) (found []topic) {
	subscribers := map[string][]int{}
	patterns := matcher{topics, map[string][]string{}}
	for _, peers := range groupPeers(members) {
		m := members[peers[0]]
		names := append(m.Subscription.Names(), patterns.topicsOf(m)...)
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if subscribers[name] == nil {
				subscribers[name] = slices.Clip(peers) // mostly, all topics share one list
			} else {
				subscribers[name] = append(subscribers[name], peers...)
			}
		}
	}
	for name, indexes := range subscribers {
		if id, partitions := topics.Assignable(name); partitions > 0 {
			slices.Sort(indexes)
			found = append(found, topic{id, partitions, indexes})
		}
	}
	slices.SortFunc(found, func(a, b topic) int { return cmp.Compare(a.id, b.id) })
	return found
}

// peerKey is equal for members that get the same topics.
type peerKey struct {
	entry.Subscription
	principal, member string
}

// groupPeers returns the indexes of the members by their peerKey.
func groupPeers(members []*member) map[peerKey][]int {
	peers := map[peerKey][]int{}
	for i, m := range members {
		key := peerKey{Subscription: m.Subscription}
		switch {
		case key.Pattern == "":
		case m.reader == nil:
			key.member = m.ID
		default:
			key.principal = m.reader.Principal()
		}
		peers[key] = append(peers[key], i)
	}
	return peers
}
