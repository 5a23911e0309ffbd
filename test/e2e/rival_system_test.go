package e2e_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// A second process starts on a copy of a running node's data directory while UDP is blocked. The other nodes tell the
// copy over RPC that they know the node at another address. The copy exits, and the node continues.
func TestSystemTwoProcessesWithoutUDP(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	needNft(t)
	if !inOwnNetwork(t) {
		return
	}
	w, h := startWithoutUDP(t)
	tr := w.load()
	tr.more(200)
	f := w.follower()
	id := w.stats(f).GetNodeId()
	w.stop(f)
	second := w.cloneNode(f, bin)
	argv, err := h.Command(cloneHost, append([]string{second.Path}, second.Args...))
	require.NoError(t, err)
	second.Path, second.Args = argv[0], argv[1:]
	h.drop(cloneHost, "meta l4proto udp")
	require.NoError(t, f.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, f))
	w.awaitFailedMembers(f, 0)
	w.requireRaftUnchanged(func() {
		require.NoError(t, second.Start())
		w.requireNameConflict(second, id, "the node runs")
		tr.more(100)
	})
	w.awaitFailedMembers(f, 0)
	require.True(t, f.IsRunning())
	require.NoError(t, w.NodeReady(w.ctx, f))
	tr.finish()
}
