package control_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/routing/control"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// A delayed view names a former leader.
func TestAStaleViewDoesNotChangeTheLeader(t *testing.T) {
	r := newRig(t, 3, nil)
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Term, v.LeaderId = 5, id(1) })
	r.discoverAll()
	r.awaitTable(id(1), id(0), id(2))
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.Term, v.LeaderId, v.Draining = 4, id(0), true })
	tab := r.awaitTable(id(1), id(0)) // the table reflects the drain, so the view has been read
	require.EqualValues(t, 5, tab.Term)
}

func TestATermNeverFalls(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	tab := r.awaitTable(id(0), id(1), id(2))
	last := tab.Term
	for term := uint64(2); term < 8; term++ {
		i := int(term % 3)
		r.nodes[i].updateView(func(v *nodev1.ClusterView) { v.Term, v.LeaderId = term, id(i) })
		var others []string
		for j := range 3 {
			if j != i {
				others = append(others, id(j))
			}
		}
		tab = r.awaitTable(id(i), others...)
		require.Greater(t, tab.Term, last)
		last = tab.Term
	}
}

func TestUnchangedRoutesPublishNoTable(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	tab := r.awaitTable(id(0), id(1), id(2))
	r.updateAllViews(func(v *nodev1.ClusterView) { v.Visible++ })
	r.eventually(func() error { // wait until control has seen the views
		for _, n := range r.c.Status().Nodes {
			if n.Position != 1001 {
				return fmt.Errorf("%s is at %d", n.ID, n.Position)
			}
		}
		return nil
	})
	require.Same(t, tab, r.holder.Load())
}

func TestADeadLeaderIsRemovedAndItsSuccessorFound(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	r.nodes[0].stop()
	r.awaitTable("", id(1), id(2)) // no leader, although both followers still name node 0
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.Term, v.LeaderId = 2, id(2) })
	r.awaitTable(id(2), id(1))

	r.nodes[0].updateView(func(v *nodev1.ClusterView) { v.Ready, v.LeaderId = false, "" })
	r.nodes[0].start()
	r.eventually(func() error {
		if n := r.c.Status().Nodes[0]; !n.Watched {
			return fmt.Errorf("the node is not watched yet: %+v", n)
		}
		return nil
	})
	r.awaitTable(id(2), id(1))
	r.nodes[0].updateView(func(v *nodev1.ClusterView) { v.Ready, v.Term, v.LeaderId = true, 2, id(2) })
	r.awaitTable(id(2), id(0), id(1))
}

func TestALeaderThatReturnsInItsTermIsUsedAgain(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	r.nodes[0].stop()
	r.awaitTable("", id(1), id(2))
	r.nodes[0].start()
	r.awaitTable(id(0), id(1), id(2))
}

func TestAStalledWatchIsReopenedAndKeepsTheLeader(t *testing.T) {
	r := newRig(t, 3, func(c *control.Config) { c.StallAfter = 300 * time.Millisecond })
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))

	r.nodes[0].setSilent(true)
	r.nodes[1].setSilent(true)
	r.awaitTable(id(0), id(2))
	r.eventually(func() error {
		if n := r.c.Status().Nodes[0]; n.Watched {
			return fmt.Errorf("the leader's watch does not count as stalled: %+v", n)
		}
		return nil
	})
	r.nodes[2].setSilent(true) // the last follower is kept even if it is distrusted
	r.eventually(func() error {
		if n := r.c.Status().Nodes[2]; n.Watched {
			return fmt.Errorf("still watched: %+v", n)
		}
		return nil
	})
	lead, reads := routes(r.holder.Load())
	require.Equal(t, id(0), lead)
	require.Len(t, reads, 1)

	for _, f := range r.nodes {
		f.setSilent(false)
	}
	r.awaitTable(id(0), id(1), id(2))
}

func TestAFollowersViewReplacesASilentLeader(t *testing.T) {
	r := newRig(t, 3, nil)
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	r.nodes[0].setSilent(true)
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.Term, v.LeaderId = 2, id(1) })
	require.Equal(t, id(1), r.awaitTable(id(1), id(2)).Leader.ID())
}
