package control_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/routing/control"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/discovery"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

func TestOneAddressIsEnoughToFindTheCluster(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverSeeds(1)
	tab := r.awaitTable(id(0), id(1), id(2))
	require.Equal(t, clusterID, tab.ClusterID)
	require.EqualValues(t, 1, tab.Term)
	require.Len(t, tab.Nodes, 3)
	require.EqualValues(t, 1000, r.holder.Position())
	require.Equal(t, r.nodes[0].addr, tab.Leader.Addr())
}

func TestAllNodesOfASmallClusterAreWatched(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverSeeds(0, 1, 2)
	r.awaitTable(id(0), id(1), id(2))
	r.eventually(func() error {
		for _, f := range r.nodes {
			if n := f.openWatches(); n != 1 {
				return fmt.Errorf("%s has %d watches", f.id, n)
			}
		}
		return nil
	})
}

// In each situation, discovery reports nodes 0, 1 and 2 of one cluster with their ids, and the nodes send the views
// that the case sets.
func TestViewsDetermineTheTable(t *testing.T) {
	type view = *nodev1.ClusterView
	for _, c := range []struct {
		name      string
		setViews  func(r *rig)
		leader    string
		followers []string
	}{
		{"all nodes are healthy", func(*rig) {}, id(0), []string{id(1), id(2)}},
		{"a follower that is not ready is not read from", func(r *rig) {
			r.nodes[1].updateView(func(v view) { v.Ready = false })
		}, id(0), []string{id(2)}},
		{"a follower that drains is not read from", func(r *rig) {
			r.nodes[1].updateView(func(v view) { v.Draining = true })
		}, id(0), []string{id(2)}},
		{"a follower too far behind is not read from", func(r *rig) {
			r.nodes[2].updateView(func(v view) { v.Visible = 899 })
		}, id(0), []string{id(1)}},
		{"a follower exactly at the lag limit is read from", func(r *rig) {
			r.nodes[2].updateView(func(v view) { v.Visible = 900 })
			r.nodes[1].updateView(func(v view) { v.Ready = false })
		}, id(0), []string{id(2)}},
		{"if all followers lag too much, reads go to the leader", func(r *rig) {
			r.nodes[1].updateView(func(v view) { v.Visible = 0 })
			r.nodes[2].updateView(func(v view) { v.Visible = 0 })
		}, id(0), nil},
		{"without a leader, the follower that lags least is kept", func(r *rig) {
			r.nodes[1].updateView(func(v view) { v.Visible, v.Term, v.LeaderId = 10, 2, "" })
			r.nodes[2].updateView(func(v view) { v.Visible = 20 })
			r.nodes[0].updateView(func(v view) { v.Draining = true })
		}, "", []string{id(2)}},
		{"a draining leader gets no produces", func(r *rig) {
			r.nodes[0].updateView(func(v view) { v.Draining = true })
		}, "", []string{id(1), id(2)}},
		{"one node has heard of a new leader", func(r *rig) {
			r.nodes[2].updateView(func(v view) { v.Term, v.LeaderId = 2, id(1) })
		}, id(1), []string{id(0), id(2)}},
		{"one node has heard of a new term only", func(r *rig) {
			r.nodes[2].updateView(func(v view) { v.Term, v.LeaderId = 2, "" })
		}, "", []string{id(0), id(1), id(2)}},
		{"the leader has lost its followers", func(r *rig) {
			r.nodes[0].updateView(func(v view) { v.LeaderId = "" })
		}, "", []string{id(0), id(1), id(2)}},
		{"the followers have lost the leader, which still claims to lead", func(r *rig) {
			r.nodes[1].updateView(func(v view) { v.LeaderId = "" })
			r.nodes[2].updateView(func(v view) { v.LeaderId, v.Draining = "", true })
		}, id(0), []string{id(1)}},
		{"a follower has lost the leader, and another has not", func(r *rig) {
			r.nodes[1].updateView(func(v view) { v.LeaderId = "" })
		}, id(0), []string{id(2)}},
		{"while no node leads, a node that knows no leader still serves reads", func(r *rig) {
			r.nodes[0].updateView(func(v view) { v.LeaderId = "" })
			r.nodes[1].updateView(func(v view) { v.LeaderId = "" })
		}, "", []string{id(0), id(1), id(2)}},
		{"if all followers have lost the leader, the one that lags least is kept", func(r *rig) {
			r.nodes[1].updateView(func(v view) { v.LeaderId, v.Visible = "", 980 })
			r.nodes[2].updateView(func(v view) { v.LeaderId, v.Visible = "", 990 })
		}, id(0), []string{id(2)}},
		{"a leader with an unknown address", func(r *rig) {
			r.updateAllViews(func(v view) { v.Term, v.LeaderId = 2, "n9.00000009" })
		}, "", []string{id(0), id(1), id(2)}},
		{"a node of another cluster", func(r *rig) {
			r.nodes[2].updateView(func(v view) { v.ClusterId, v.Term, v.LeaderId, v.Visible = otherClusterID, 9, id(2), 1<<40 })
		}, id(0), []string{id(1)}},
		{"a node of no cluster", func(r *rig) {
			r.nodes[2].updateView(func(v view) { v.ClusterId, v.Ready, v.Term, v.LeaderId = "", false, 9, "" })
		}, id(0), []string{id(1)}},
		{"another node at a node's address", func(r *rig) {
			r.nodes[2].updateView(func(v view) { v.NodeId = "n2.ffffffff" })
		}, id(0), []string{id(1)}},
		{"a leader that turns out to be another node", func(r *rig) {
			r.nodes[0].updateView(func(v view) { v.NodeId = "n0.ffffffff" })
		}, "", []string{id(1), id(2)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t, 3, nil)
			r.discoverAll()
			r.awaitTable(id(0), id(1), id(2))
			c.setViews(r)
			r.awaitTable(c.leader, c.followers...)
		})
	}
}

func TestMaxLagZeroAllowsAnyLag(t *testing.T) {
	r := newRig(t, 2, func(c *control.Config) { c.MaxLag = 0 })
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.Visible = 0 })
	r.discoverAll()
	r.awaitTable(id(0), id(1))
}

func TestAFollowerThatFoundTheLeaderAgainIsReadFrom(t *testing.T) {
	r := newRig(t, 3, func(c *control.Config) { c.StallAfter = 300 * time.Millisecond })
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.LeaderId = "" })
	r.awaitTable(id(0), id(1))
	r.eventually(func() error {
		if n := r.c.Status().Nodes[2]; !n.CutOff || n.Readable {
			return fmt.Errorf("the status does not show the node as cut off: %+v", n)
		}
		return nil
	})
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.LeaderId = id(0) })
	r.awaitTable(id(0), id(1), id(2))
}

// Gossip supplies only addresses. It cannot make a leader, and a leader that disappears from gossip stays leader.
func TestDiscoveryChangesOnlyAddresses(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))

	// The configuration still has node 0, so it stays.
	r.send([]discovery.Node{{ID: id(1), RPCAddr: r.nodes[1].addr}})
	r.send([]discovery.Node{{ID: id(1), RPCAddr: r.nodes[1].addr}}) // the first has been processed
	lead, reads := routes(r.holder.Load())
	require.Equal(t, id(0), lead)
	require.Equal(t, []string{id(1), id(2)}, reads)

	// Node 0 moves to another address, and control opens a new connection to it.
	r.nodes[0].stop()
	r.awaitTable("", id(1), id(2))
	r.nodes[0].addr = ""
	r.nodes[0].start()
	r.discoverAll()
	tab := r.awaitTable(id(0), id(1), id(2))
	require.Equal(t, r.nodes[0].addr, tab.Leader.Addr())
}

// A node has moved, and discovery still has its old address. Control uses the address from the other nodes
// until discovery catches up.
func TestAMovedNodeIsFoundDespiteStaleDiscovery(t *testing.T) {
	r := newRig(t, 3, nil)
	old := r.nodes[0].addr
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	r.nodes[0].stop()
	r.nodes[0].addr = ""
	r.nodes[0].start()
	r.updateAllViews(func(v *nodev1.ClusterView) {
		v.Term = 2
		v.Peers[0].RpcAddr = r.nodes[0].addr
	})
	r.eventually(func() error {
		if tab := r.holder.Load(); tab.Leader == nil || tab.Leader.Addr() == old {
			return fmt.Errorf("status: %+v", r.c.Status())
		}
		return nil
	})
	r.discoverAll()
	require.Equal(t, r.nodes[0].addr, r.awaitTable(id(0), id(1), id(2)).Leader.Addr())
}

func TestANodeThatLeftIsForgotten(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Peers = v.Peers[:2] })
	r.nodes = r.nodes[:2]
	r.discoverAll()
	tab := r.awaitTable(id(0), id(1))
	require.Len(t, tab.Nodes, 2)
}

func TestOnlySomeOfManyNodesAreWatched(t *testing.T) {
	const n, limit = 7, 3
	r := newRig(t, n, func(c *control.Config) { c.WatchLimit = limit })
	r.discoverAll()
	// The unwatched nodes are readable as long as they are connected.
	r.awaitTable(id(0), id(1), id(2), id(3), id(4), id(5), id(6))
	watched := func() (open, leader int) {
		for _, f := range r.nodes {
			open += f.openWatches()
		}
		return open, r.nodes[0].openWatches()
	}
	settled := func() error {
		if open, leader := watched(); open != limit || leader != 1 {
			return fmt.Errorf("%d watches, %d of the leader", open, leader)
		}
		return nil
	}
	r.eventually(settled)

	// When a watched node stops, control watches another node in its place.
	for i := n - 1; i > 0; i-- {
		if r.nodes[i].openWatches() == 1 {
			r.nodes[i].stop()
			break
		}
	}
	r.eventually(settled)
}

// A node that appears at an unwatched node's address may belong to another cluster. It serves reads only
// after it has named our cluster.
func TestProxyDoesNotReadFromAnUnwatchedNodeOfAnotherCluster(t *testing.T) {
	r := newRig(t, 7, func(c *control.Config) { c.WatchLimit = 2 })
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2), id(3), id(4), id(5), id(6))
	require.Empty(t, r.c.Status().OtherID)
	foreign := r.nodes[4:]
	for _, f := range foreign {
		f.stop()
	}
	r.awaitTable(id(0), id(1), id(2), id(3))
	for _, f := range foreign {
		f.updateView(func(v *nodev1.ClusterView) { v.ClusterId = otherClusterID })
		f.start()
	}
	r.eventually(func() error {
		st := r.c.Status()
		for _, s := range st.Nodes {
			isForeign := s.ID >= id(4)
			require.False(t, isForeign && s.Readable, "%+v", s)
			if isForeign && s.Problem == "" {
				return fmt.Errorf("%+v", s)
			}
		}
		return nil
	})
	require.Equal(t, otherClusterID, r.c.Status().OtherID)
	r.awaitTable(id(0), id(1), id(2), id(3))
}

// If every node that responds belongs to another cluster, the table says so and calls need not wait. One node
// of our cluster is enough to clear that.
func TestTheTableNamesAReplacementCluster(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	awaitOtherID := func(want string) {
		t.Helper()
		testutil.EventuallyOn(t, waitTimeout, func() <-chan struct{} { return r.holder.Load().Superseded() }, func() error {
			if tab := r.holder.Load(); tab.OtherID != want || tab.ClusterID != clusterID {
				return fmt.Errorf("the table names %q and %q", tab.ClusterID, tab.OtherID)
			}
			return nil
		})
	}
	r.nodes[0].stop()
	for _, f := range r.nodes[1:] {
		f.updateView(func(v *nodev1.ClusterView) { v.ClusterId = otherClusterID })
	}
	r.awaitTable("")
	awaitOtherID(otherClusterID)
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.ClusterId, v.Ready = clusterID, false })
	awaitOtherID("")
}

// Status names an unreachable leader only while another node's view names it.
func TestALeaderThatIsGoneIsNotNamed(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	awaitLeaderID := func(want string) {
		t.Helper()
		r.eventually(func() error {
			if got := r.c.Status().LeaderID; got != want {
				return fmt.Errorf("the status names %q as leader", got)
			}
			return nil
		})
	}
	awaitLeaderID(id(0))
	r.nodes[0].stop()
	r.nodes[1].stop()
	r.awaitTable("", id(2))
	awaitLeaderID(id(0)) // node 2 still names it
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.LeaderId = "" })
	awaitLeaderID("")
}

// Disks that were restored from older copies have older terms. Control follows their leader, and not the
// leader of the highest term that it has seen.
func TestNodesThatAreBackInAnEarlierTerm(t *testing.T) {
	r := newRig(t, 3, nil)
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Term = 7 })
	r.discoverAll()
	require.EqualValues(t, 7, r.awaitTable(id(0), id(1), id(2)).Term)
	// A starting node knows no leader yet, and another node's view may be late. Neither is a sign of a restored disk.
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.Term, v.LeaderId = 0, "" })
	r.awaitTable(id(0), id(1))
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Term, v.LeaderId = 4, id(1) })
	require.EqualValues(t, 4, r.awaitTable(id(1), id(0), id(2)).Term)
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Term, v.LeaderId = 5, id(2) })
	require.EqualValues(t, 5, r.awaitTable(id(2), id(0), id(1)).Term)
}

func TestASeedThatIsReplacedByAnotherNode(t *testing.T) {
	r := newRig(t, 2, nil)
	// The views list no peers and discovery sends no ids, so control knows a node only by its seed address.
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Peers = nil })
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.LeaderId = "" })
	r.discoverSeeds(1)
	r.awaitTable("", id(1))
	r.nodes[1].stop()
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.NodeId, v.Term, v.LeaderId = id(3), 2, id(3) })
	r.nodes[1].start()
	r.awaitTable(id(3))
}

func TestAnUnreachableNodeIsNotRoutedTo(t *testing.T) {
	address := testutil.UnusedAddr(t)
	r := newRig(t, 1, nil)
	r.send([]discovery.Node{{ID: "x.00000001", RPCAddr: address}, {RPCAddr: address}})
	r.eventually(func() error {
		if st := r.c.Status(); len(st.Nodes) != 1 || st.Nodes[0].Connection != "TRANSIENT_FAILURE" {
			return fmt.Errorf("%+v", st)
		}
		return nil
	})
	r.awaitTable("")
}

func TestTheLastTableOutlivesControl(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	tab := r.awaitTable(id(0), id(1), id(2))
	require.ErrorIs(t, r.stop(), context.Canceled)
	require.Same(t, tab, r.holder.Load())
	u, ok := tab.PickReader("", nil)
	require.True(t, ok)
	_, err := nodev1.NewNodeClient(u.Conn()).Stats(testutil.Context(t, waitTimeout), &nodev1.StatsRequest{})
	require.ErrorContains(t, err, "Stats not implemented") // the call reached the node
}

func TestMetricsMatchTheTable(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	r := newRig(t, 3, func(c *control.Config) { c.Registerer = reg })
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.Visible = 500 })
	r.awaitTable(id(0), id(2))

	values := testutil.Metrics(t, reg)
	require.EqualValues(t, 1, values["logproxy_upstream_is_leader "+id(0)])
	require.EqualValues(t, 0, values["logproxy_upstream_is_leader "+id(1)])
	require.EqualValues(t, 0, values["logproxy_upstream_healthy "+id(1)])
	require.EqualValues(t, 1, values["logproxy_upstream_healthy "+id(2)])
	require.EqualValues(t, 500, values["logproxy_upstream_lag_records "+id(1)])
	require.EqualValues(t, 1, values["logproxy_leader_changes_total"])
	got, err := reg.Gather()
	require.NoError(t, err)
	problems, err := promlint.NewWithMetricFamilies(got).Lint()
	require.NoError(t, err)
	require.Empty(t, problems)
}
