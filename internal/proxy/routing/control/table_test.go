package control_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/routing/control"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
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
	for i, zone := range []string{"east", "east", "east", "west", ""} {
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

func TestAReadReplicaServesItsOwnZone(t *testing.T) {
	const replica = "replica.r0000001"
	for zone, want := range map[string][]string{"west": {replica}, "east": {id(1)}, "": {id(1), replica}} {
		t.Run("zone "+zone, func(t *testing.T) {
			r := newRigOf(t, []string{id(0), id(1), replica}, func(c *control.Config) { c.Zone = zone })
			for i, zone := range []string{"east", "north", "west"} {
				r.nodes[i].updateView(func(v *nodev1.ClusterView) { v.Zone = zone })
			}
			r.discoverAll()
			r.awaitReaders(nil, want...)

			// Any zone falls back to it once no other node responds.
			r.nodes[0].stop()
			r.nodes[1].stop()
			r.awaitReaders(nil, replica)
		})
	}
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
func TestNodesThatAreTooOldAreNotUsedUntilTheirUpgrade(t *testing.T) {
	var log strings.Builder
	var logMu sync.Mutex
	r := newRig(t, 3, func(c *control.Config) { c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Mutex: &logMu}) })
	await := func(term uint64, isReady bool, format uint32) *route.Table {
		r.updateAllViews(func(v *nodev1.ClusterView) { v.Term, v.Ready, v.Format = term, isReady, format })
		r.discoverAll()
		r.eventually(func() error {
			st := r.c.Status()
			differs := func(n control.NodeStatus) bool { return !n.HasView || n.Ready != isReady }
			if st.Term != term || r.holder.Load().Term != term || len(st.Nodes) < 3 || slices.ContainsFunc(st.Nodes, differs) {
				return fmt.Errorf("the status is %+v", st)
			}
			return nil
		})
		r.awaitHints()
		return r.holder.Load()
	}
	starting := await(1, false, 1)
	require.Nil(t, starting.Leader, "no node can tell the cluster's format yet")
	require.NoError(t, starting.Refusal())

	old := await(2, true, protocol.Oldest-1)
	require.Nil(t, old.Leader)
	require.Empty(t, old.Followers)
	require.ErrorIs(t, old.Refusal(), protocol.TooOld("node "+id(0)))
	for _, n := range r.c.Status().Nodes {
		require.Equal(t, protocol.TooOld("node "+n.ID).Error(), n.Problem)
	}
	logMu.Lock()
	logged := log.String()
	logMu.Unlock()
	require.Equal(t, 1, strings.Count(logged, "is too old"), logged)

	// The third node has yet to apply the switch.
	for _, f := range r.nodes[:2] {
		f.updateView(func(v *nodev1.ClusterView) { v.Format = protocol.Oldest })
	}
	require.NoError(t, r.awaitTable(id(0), id(1)).Refusal())
	await(3, true, protocol.Oldest)
	r.awaitTable(id(0), id(1), id(2))

	replaying := await(4, false, 1)
	require.NotNil(t, replaying.Leader)
	require.NoError(t, replaying.Refusal())
}
