package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/httpdoor"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func TestHealthListsThePeers(t *testing.T) {
	peers := []*nodev1.Peer{
		{Id: "leader.1", Voter: true}, {Id: "dead.1", Voter: true}, {Id: "never-seen.1", Voter: true},
		{Id: "hung.1"}, {Id: "slow.1"}, {Id: "unwatched.1"}, {Id: "unwatched-dead.1"},
	}
	known := []NodeStatus{
		{ID: "leader.1", Connection: "READY", Watched: true, Ready: true, Leader: true, Version: "v1", DiskFree: new(uint64(7))},
		{ID: "dead.1", Connection: "TRANSIENT_FAILURE"},
		{ID: "removed.1", Connection: "TRANSIENT_FAILURE"},
		{ID: "hung.1", Connection: "READY", Ready: true, Version: "v1", Lag: new(uint64(3))},
		{ID: "slow.1", Connection: "READY", Watched: true, Ready: true, Lag: new(uint64(101))},
		{ID: "unwatched.1", Connection: "READY", BeyondWatchLimit: true},
		{ID: "unwatched-dead.1", Connection: "CONNECTING", BeyondWatchLimit: true},
	}
	require.Equal(t, []httpdoor.NodeHealth{
		{Name: "dead", State: "does not respond", Voter: true},
		{Name: "hung", State: "not heard from"},
		{Name: "leader", OK: true, State: "ok", Leader: true, Voter: true, Version: "v1", DiskFree: new(uint64(7))},
		{Name: "never-seen", State: "does not respond", Voter: true},
		{Name: "slow", State: "too far behind", Lag: new(uint64(101))},
		{Name: "unwatched", OK: true, State: "ok"},
		{Name: "unwatched-dead", State: "does not respond"},
	}, healthOfNodes(peers, known, 100))
	require.True(t, healthOfNodes([]*nodev1.Peer{{Id: "slow.1"}}, known, 0)[0].OK, "without a limit")
}
