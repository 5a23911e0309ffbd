package control_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/proxy/control"
)

// The rules that find a slow follower are tested in package slow. This test follows a verdict into the table.
func TestASlowFollowerLeavesTheTableUnlessItIsTheLast(t *testing.T) {
	r := newRig(t, 3, func(c *control.Config) { c.AvoidSlow = true })
	r.discoverAll()
	r.awaitTable(id(0), id(1), id(2))
	node, err := r.pool.Ensure(id(1), r.nodes[1].addr)
	require.NoError(t, err)
	defer node.Acquire()() // a stream is open
	reasonOfNode1 := func() string { return r.c.Status().Nodes[1].SlowReason }

	// Node 1 lacks one record, which is far within MaxLag, and never gets it.
	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.Visible++ })
	r.awaitTable(id(0), id(2))
	require.Equal(t, "lag", reasonOfNode1())

	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.Draining = true })
	r.awaitTable(id(0), id(1))
	require.Empty(t, reasonOfNode1(), "it gets reads, so it does not count as avoided")
}
