package control_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/routing/control"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/discovery"
)

func TestNotLeader(t *testing.T) {
	t.Run("corrects the table even if all watches are silent", func(t *testing.T) {
		r := newRig(t, 3, func(c *control.Config) { c.StallAfter = 200 * time.Millisecond })
		r.discoverAll()
		r.awaitTable(id(0), id(1), id(2))
		for _, f := range r.nodes {
			f.setSilent(true)
		}
		r.c.NotLeader(id(0), id(2), r.nodes[2].addr, 2)
		r.eventually(func() error {
			if lead, _ := routes(r.holder.Load()); lead != id(2) {
				return fmt.Errorf("leader is %q", lead)
			}
			return nil
		})
	})
	t.Run("supplies the address of an unknown leader", func(t *testing.T) {
		r := newRig(t, 3, nil)
		dropLastPeer := func(v *nodev1.ClusterView) { v.Peers = v.Peers[:2] }
		r.updateAllViews(dropLastPeer)
		r.send([]discovery.Node{{ID: id(0), RPCAddr: r.nodes[0].addr}, {ID: id(1), RPCAddr: r.nodes[1].addr}})
		r.awaitTable(id(0), id(1))
		r.c.NotLeader(id(0), id(2), r.nodes[2].addr, 2)
		r.awaitTable(id(2), id(0), id(1))
	})
	t.Run("removes the leader if it names no successor", func(t *testing.T) {
		r := newRig(t, 3, func(c *control.Config) { c.StallAfter = 200 * time.Millisecond })
		r.discoverAll()
		r.awaitTable(id(0), id(1), id(2))
		r.nodes[0].setSilent(true) // silence the node, or its next view would undo the hint at once
		r.eventually(func() error {
			r.c.NotLeader(id(0), "", "", 1) // an earlier view may still arrive and undo the hint
			if lead, _ := routes(r.holder.Load()); lead != "" {
				return fmt.Errorf("leader is %q", lead)
			}
			return nil
		})
		r.nodes[0].setSilent(false)
		r.awaitTable(id(0), id(1), id(2))
	})
	t.Run("is ignored from an older term, an unknown node or another cluster", func(t *testing.T) {
		r := newRig(t, 3, nil)
		r.updateAllViews(func(v *nodev1.ClusterView) { v.Term = 5 })
		r.discoverAll()
		r.awaitTable(id(0), id(1), id(2))
		r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.ClusterId = otherClusterID })
		r.awaitTable(id(0), id(1))
		r.eventually(func() error {
			if n := r.c.Status().Nodes[2]; n.Problem == "" {
				return fmt.Errorf("the status shows no problem yet: %+v", n)
			}
			return nil
		})
		r.c.NotLeader(id(1), id(1), r.nodes[1].addr, 4)
		r.c.NotLeader("n7.00000007", id(1), r.nodes[1].addr, 9)
		r.c.NotLeader(id(2), id(2), r.nodes[2].addr, 9)
		r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.Draining = true })
		tab := r.awaitTable(id(0))
		require.EqualValues(t, 5, tab.Term)
	})
}

// reportFailures reports enough failed requests on node i to eject it.
func (r *rig) reportFailures(i int) {
	for range 3 {
		r.c.Failed(id(i), errUnavailable)
	}
}

func TestFailed(t *testing.T) {
	longEjection := func(c *control.Config) { c.EjectBase = time.Hour }
	t.Run("ejects a follower", func(t *testing.T) {
		r := newRig(t, 3, longEjection)
		r.discoverAll()
		r.awaitTable(id(0), id(1), id(2))
		r.reportFailures(1)
		r.awaitTable(id(0), id(2))
	})
	t.Run("ejects only temporarily", func(t *testing.T) {
		r := newRig(t, 3, func(c *control.Config) { c.EjectBase = time.Millisecond })
		r.discoverAll()
		tab := r.awaitTable(id(0), id(1), id(2))
		r.eventually(func() error { // an ejection can end before the next table, but each is twice as long
			select {
			case <-tab.Superseded():
				return nil
			default:
				r.reportFailures(1)
				return errors.New("the follower is not ejected")
			}
		})
		r.awaitTable(id(0), id(1), id(2))
	})
	t.Run("always leaves one follower", func(t *testing.T) {
		r := newRig(t, 3, longEjection)
		r.discoverAll()
		r.awaitTable(id(0), id(1), id(2))
		r.reportFailures(1)
		r.awaitTable(id(0), id(2))
		r.reportFailures(2)
		r.awaitTable(id(0), id(1)) // node 1 is used, because its ejection ends first
	})
	t.Run("does not eject the leader", func(t *testing.T) {
		r := newRig(t, 3, longEjection)
		r.discoverAll()
		r.awaitTable(id(0), id(1), id(2))
		r.reportFailures(0)
		r.reportFailures(1)
		r.awaitTable(id(0), id(2))
	})
	t.Run("counts only failures without an answer between them", func(t *testing.T) {
		r := newRig(t, 3, longEjection)
		r.discoverAll()
		tab := r.awaitTable(id(0), id(1), id(2))
		for range 20 { // a follower that fails one call of two
			r.c.Failed(id(1), errUnavailable)
			tab.Nodes[id(1)].Answered()
			r.awaitHints()
		}
		for range 3 { // and one that fails every call that its caller does not abandon
			tab.Nodes[id(2)].Acquire()()
			r.c.Failed(id(2), errUnavailable)
			tab.Nodes[id(2)].Acquire()()
			r.awaitHints()
		}
		r.awaitTable(id(0), id(1))
	})
	t.Run("is ignored if the proxy closed the connection", func(t *testing.T) {
		r := newRig(t, 4, longEjection)
		r.discoverAll()
		r.awaitTable(id(0), id(1), id(2), id(3))
		for range 10 {
			r.c.Failed(id(1), status.Error(codes.Canceled, "grpc: the client connection is closing"))
		}
		r.reportFailures(2)
		r.awaitTable(id(0), id(1), id(3))
	})
}

func TestHintsNeverBlock(t *testing.T) {
	c, err := control.New(control.Config{Holder: new(route.Holder)})
	require.NoError(t, err)
	for range 10_000 { // no loop reads them
		c.NotLeader(id(0), id(1), "", 2)
		c.Failed(id(0), errUnavailable)
	}
}
