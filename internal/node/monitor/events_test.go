package monitor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/replica"
)

// observedState holds the inputs of an observer.
type observedState struct {
	view      replica.View
	members   []membership.Member
	stats     replica.Stats
	slowSyncs uint64
}

// Each change in the cluster or the node causes the expected events, and no others.
func TestEachChangeCausesItsEvents(t *testing.T) {
	peers := func(ps ...replica.Peer) []replica.Peer { return ps }
	a, b := replica.Peer{ID: "a.1", Voter: true}, replica.Peer{ID: "b.2", Voter: true}
	alive := membership.Member{ID: "b.2", Role: membership.RoleStorage, State: membership.Alive, GossipAddr: "127.0.0.2:8401"}
	failed, left, drains := alive, alive, alive
	failed.State, left.State, drains.Draining = membership.Failed, membership.Left, true
	view := func(edit ...func(*replica.View)) observedState {
		v := replica.View{ClusterID: "c", Term: 3, LeaderID: "a.1", Peers: peers(a, b), Ready: true, State: replica.StateFollower}
		for _, e := range edit {
			e(&v)
		}
		return observedState{view: v}
	}
	gossip := func(ms ...membership.Member) observedState { w := view(); w.members = ms; return w }
	stats := func(st replica.Stats) observedState { w := view(); w.stats = st; return w }

	for _, c := range []struct {
		name          string
		before, after observedState
		want          []string
	}{
		{"nothing", view(), view(), nil},
		{"no leader", view(), view(func(v *replica.View) { v.LeaderID = "" }), []string{"leaderless"}},
		{"another leader", view(), view(func(v *replica.View) { v.LeaderID, v.Term = "b.2", 4 }), []string{"leader b.2"}},
		{"the same leader in a new term", view(), view(func(v *replica.View) { v.Term = 4 }), []string{"leader a.1"}},
		{"a new server", view(func(v *replica.View) { v.Peers = peers(a) }), view(func(v *replica.View) { v.Peers = peers(a, replica.Peer{ID: "b.2"}) }), []string{"server b.2"}},
		{"a server gets its vote", view(func(v *replica.View) { v.Peers = peers(a, replica.Peer{ID: "b.2"}) }), view(), []string{"promoted b.2"}},
		{"a server loses its vote", view(), view(func(v *replica.View) { v.Peers = peers(a, replica.Peer{ID: "b.2"}) }), []string{"demoted b.2"}},
		{"a server is removed", view(), view(func(v *replica.View) { v.Peers = peers(a) }), []string{"removed b.2"}},
		{"raft stops to repair", view(), view(func(v *replica.View) { v.Peers, v.State = nil, replica.StateIdle }), nil},
		{"raft resumes after a repair", view(func(v *replica.View) { v.Peers = nil }), view(), nil},
		{"drains", view(), view(func(v *replica.View) { v.Draining, v.Ready = true, false }), []string{"drain a.1"}},
		{"the node stops being ready", view(), view(func(v *replica.View) { v.Ready = false }), []string{"unready a.1"}},
		{"the node becomes ready", view(func(v *replica.View) { v.Ready = false }), view(), []string{"ready a.1"}},
		{"the node enters a cluster", view(func(v *replica.View) { v.ClusterID = "" }), view(), []string{"cluster"}},
		{"a member joins", gossip(), gossip(alive), []string{"joined b.2"}},
		{"a member fails", gossip(alive), gossip(failed), []string{"failed b.2"}},
		{"a member comes back", gossip(failed), gossip(alive), []string{"back b.2"}},
		{"a member leaves", gossip(alive), gossip(left), []string{"left b.2"}},
		{"a member drains", gossip(alive), gossip(drains), []string{"draining b.2"}},
		{"damage", stats(replica.Stats{}), stats(replica.Stats{Damaged: 3}), []string{"damage a.1"}},
		{"more damage", stats(replica.Stats{Damaged: 3}), stats(replica.Stats{Damaged: 4}), nil},
		{"repaired", stats(replica.Stats{Damaged: 3}), stats(replica.Stats{}), []string{"repaired a.1"}},
		{"a full disk", stats(replica.Stats{}), stats(replica.Stats{DiskLow: true}), []string{"disk a.1"}},
		{"the disk has space again", stats(replica.Stats{DiskLow: true}), stats(replica.Stats{}), []string{"disk a.1"}},
		{"retention", stats(replica.Stats{Lowest: 5}), stats(replica.Stats{Lowest: 9}), []string{"retention a.1"}},
		{"a slow leader", stats(replica.Stats{}), stats(replica.Stats{SlowLeader: "is a slow leader"}), []string{"slow_leader a.1"}},
		{"no news of a slow leader", stats(replica.Stats{SlowLeader: "is a slow leader"}), stats(replica.Stats{SlowLeader: "is a slow leader"}), nil},
		{"a slow disk", view(), func() observedState { w := view(); w.slowSyncs = 2; return w }(), []string{"slow_sync a.1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := &Observer{ID: "a.1", Events: events.New()}
			o.observe(c.before.view, c.before.members, c.before.stats, c.before.slowSyncs)
			o.Events = events.New()
			o.observe(c.after.view, c.after.members, c.after.stats, c.after.slowSyncs)
			var got []string
			for _, e := range o.Events.Last(99) {
				require.NotEmpty(t, e.Text)
				text := e.Kind
				if e.Node != "" {
					text += " " + e.Node
				}
				got = append(got, text)
			}
			require.Equal(t, c.want, got)
		})
	}
}

// The state that a node had before its observer started is not reported as a change.
func TestTheInitialStateIsNotReportedAsAChange(t *testing.T) {
	o := &Observer{ID: "a.1", Events: events.New()}
	o.observe(replica.View{
		ClusterID: "c", Term: 3, LeaderID: "a.1", Ready: true, State: replica.StateLeader, IsLeader: true,
		Peers: []replica.Peer{{ID: "a.1", Voter: true}, {ID: "b.2", Voter: true}},
	}, nil, replica.Stats{Lowest: 100}, 7)
	var kinds []string
	for _, e := range o.Events.Last(99) {
		kinds = append(kinds, e.Kind)
	}
	require.Equal(t, []string{"cluster", "leader", "ready"}, kinds)
}
