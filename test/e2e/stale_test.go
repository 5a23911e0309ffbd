package e2e_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// The followers are cut off from their leader, but the proxy can still reach it. The old leader acknowledges none of
// the records that it receives before it notices the partition, and its answers about the end of the log are not
// trusted. Clients see only a pause.
func TestSystemLeaderLostByFollowersOnly(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	w, h := startOnHosts(t)
	c := newWorkload(w)
	c.start()
	for range 5 {
		old := w.leader()
		for i := range w.Nodes {
			if w.Nodes[i] != old {
				h.blockOneWay(w.hostNumber(old), i+1)
				h.blockOneWay(i+1, w.hostNumber(old))
			}
		}
		w.leaderOtherThan(old)
		w.awaitStepDown(old)
		for i := range w.Nodes {
			if w.Nodes[i] != old {
				h.unblockOneWay(w.hostNumber(old), i+1)
				h.unblockOneWay(i+1, w.hostNumber(old))
			}
		}
		w.awaitFollower(old)
	}
	for _, n := range w.Nodes {
		require.NoError(t, w.NodeReady(w.ctx, n))
	}
	c.finish()
}
