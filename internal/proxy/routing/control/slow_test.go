package control_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/routing/control"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// fakeHealth responds to probes with the position in its node's view.
type fakeHealth struct {
	healthv1.UnimplementedHealthServer
	node *fakeNode
}

func (h fakeHealth) Check(ctx context.Context, _ *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	h.node.mu.Lock()
	defer h.node.mu.Unlock()
	trailer := metadata.Pairs(record.MetadataPosition, fmt.Sprint(clusterID, ":", h.node.view.GetVisible()))
	return &healthv1.HealthCheckResponse{}, grpc.SetTrailer(ctx, trailer)
}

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
	r.eventually(func() error {
		if reason := reasonOfNode1(); reason != "lag" {
			return fmt.Errorf("the reason is %q", reason)
		}
		return nil
	})
	r.awaitTable(id(0), id(2))

	r.nodes[2].updateView(func(v *nodev1.ClusterView) { v.Draining = true })
	r.awaitTable(id(0), id(1))
	require.Empty(t, reasonOfNode1(), "it gets reads, so it does not count as avoided")
}
