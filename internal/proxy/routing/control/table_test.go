package control_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/routing/control"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// awaitReaders waits until exactly the given nodes get the reads that skip some nodes.
func (r *rig) awaitReaders(skip []string, want ...string) {
	r.t.Helper()
	r.eventually(func() error {
		picked := map[string]bool{}
		for range 24 {
			if u, ok := r.holder.Load().PickReader("", func(id string) bool { return slices.Contains(skip, id) }); ok {
				picked[u.ID()] = true
			}
		}
		if got := slices.Sorted(maps.Keys(picked)); !slices.Equal(got, want) {
			return fmt.Errorf("reads go to %v, want %v", got, want)
		}
		return nil
	})
}

func TestReadsPreferHealthyFollowersOfTheZone(t *testing.T) {
	r := newRig(t, 5, func(c *control.Config) { c.Zone = "east" })
	for i, zone := range []string{"east", "east", "east", "west", ""} { // the last is an older node
		r.nodes[i].updateView(func(v *nodev1.ClusterView) { v.Zone = zone })
	}
	r.discoverSeeds(4)
	r.awaitTable(id(0), id(1), id(2), id(3), id(4))
	r.awaitReaders(nil, id(1), id(2))
	r.awaitReaders([]string{id(1), id(2)}, id(3), id(4))
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.Visible = 1 })
	r.awaitReaders(nil, id(2))
	r.nodes[2].stop()
	r.awaitReaders(nil, id(3), id(4))
	r.nodes[2].start()
	r.awaitReaders(nil, id(2))
}

func TestAnUnwatchedNodeKeepsItsZone(t *testing.T) {
	r := newRig(t, 5, func(c *control.Config) { c.Zone, c.WatchLimit = "east", 2 })
	for _, f := range r.nodes[2:] {
		f.updateView(func(v *nodev1.ClusterView) { v.Zone = "east" })
	}
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2), id(3), id(4))
	r.awaitReaders(nil, id(2), id(3), id(4))
}

func TestADenialCountsOnlyIfEveryNodeReportsIt(t *testing.T) {
	const why = "no rule"
	r := newRig(t, 3, nil)
	awaitDenial := func(want string) {
		t.Helper()
		r.eventually(func() error {
			if got := r.holder.Load().Denial; got != want {
				return fmt.Errorf("the denial is %q", got)
			}
			return nil
		})
	}
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Denial = why })
	r.discoverSeeds(1)
	for tab := r.holder.Load(); len(tab.Followers) < 2; tab = r.holder.Load() {
		require.False(t, tab.Leader != nil && tab.Denial == "", "a startup probe must not find the proxy ready")
		<-tab.Superseded()
	}
	awaitDenial(why)
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.Denial = "" })
	awaitDenial("")
	r.nodes[2].stop()
	awaitDenial(why)
}

// X26
func TestATableHasNoLeaderUntilTheFormatIsKnown(t *testing.T) {
	r := newRig(t, 1, nil)
	await := func(term uint64, isReady, hasTopics bool) *route.Table {
		r.updateAllViews(func(v *nodev1.ClusterView) { v.Term, v.Ready, v.Topics = term, isReady, hasTopics })
		r.discoverSeeds(0)
		r.eventually(func() error {
			if s := r.holder.Load(); s.Term != term || isReady && s.Leader == nil {
				return fmt.Errorf("the term is %d, or there is no leader", s.Term)
			}
			return nil
		})
		return r.holder.Load()
	}
	starting := await(1, false, false)
	require.Nil(t, starting.Leader)
	require.False(t, starting.NeedsUpgrade)
	require.True(t, await(2, true, false).NeedsUpgrade)
	switched := await(3, true, true)
	require.NotNil(t, switched.Leader)
	require.False(t, switched.NeedsUpgrade)
	require.False(t, await(4, true, false).NeedsUpgrade, "the node replays its log")
}
