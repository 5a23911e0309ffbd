package harness

import (
	"context"

	"github.com/logd-io/logd/internal/testutil/resttest"
)

// AwaitRest waits until packing and retention are at rest on all running nodes; see resttest.Await.
func (c *Cluster) AwaitRest(ctx context.Context) error {
	var nodes []resttest.Node
	for _, n := range c.RunningNodes() {
		nodes = append(nodes, resttest.At(n.Admin))
	}
	return resttest.Await(ctx, nodes...)
}
