package replica_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/resttest"
)

// awaitRest waits until packing and retention are at rest on all running nodes.
func (c *cluster) awaitRest() {
	c.t.Helper()
	require.NoError(c.t, resttest.Await(c.t.Context(), c.observed()...))
}

func (c *cluster) observed() (nodes []resttest.Node) {
	for _, n := range c.up() {
		nodes = append(nodes, n.r.ObserveRest)
	}
	return nodes
}

// stored is what packing and retention decide on one node.
type stored struct {
	lowest, packed, firstIndex uint64
	runs, segments             int
	bytes                      int64
}

func (c *cluster) stored() map[string]stored {
	all := make(map[string]stored)
	for _, n := range c.up() {
		v, s := n.r.Topics().View(), n.r.Stats()
		all[n.id] = stored{uint64(v.Lowest), uint64(v.Packed), s.FirstIndex, len(v.Runs), s.Segments, s.Packs.Bytes}
	}
	return all
}

func TestNothingChangesOnceAClusterIsAtRest(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootPacked(t, 3, func(c *replica.Config) { c.FlushAge = time.Hour })
		w := written{}
		requireStill := func() stored {
			t.Helper()
			c.awaitRest()
			atRest := c.stored()
			time.Sleep(30 * time.Second)
			require.Equal(t, atRest, c.stored())
			return atRest[c.leader().id]
		}
		w.write(c, 600, "a", "b")
		full := requireStill()
		require.Positive(t, full.packed)

		// This takes a cut, a measurement, rewrites, fetches and removals, each in another loop.
		for _, n := range c.up() {
			n.r.Retain(replica.Retain{Bytes: full.bytes / 4})
		}
		require.Less(t, requireStill().bytes, full.bytes)
	})
}

func TestAClusterIsNotAtRestWhileAFollowerLags(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 3, nil), written{}
		w.write(c, 1, "a")
		c.awaitRest()
		c.partition(c.followers()[0])
		w.write(c, 1, "a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorContains(t, resttest.Await(ctx, c.observed()...), "have not come to rest")
		c.heal()
		c.awaitRest()
		w.requireOn(c, "a", 0)
	})
}
