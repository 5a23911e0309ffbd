package main

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAutopilotStateIsInSeconds(t *testing.T) {
	b, err := json.Marshal(newAutopilotState(&nodev1.Autopilot{Healthy: true, FailureTolerance: 1, Servers: []*nodev1.ServerHealth{
		{Id: "n1.00000001", Voter: true, Leader: true, Gossip: "alive", Healthy: true, StableMs: 61500, LastContactMs: 20, LastIndex: 7, LastTerm: 2},
		{Id: "n2.00000002", Gossip: "failed", LastContactMs: -1, DeadMs: 1500, DiskLow: true},
	}}))
	require.NoError(t, err)
	require.JSONEq(t, `{"healthy": true, "failure_tolerance": 1, "servers": [
		{"id": "n1.00000001", "voter": true, "leader": true, "gossip": "alive", "healthy": true, "disk_low": false,
			"stable_seconds": 61.5, "last_contact_seconds": 0.02, "last_index": 7, "last_term": 2, "dead_seconds": 0},
		{"id": "n2.00000002", "voter": false, "leader": false, "gossip": "failed", "healthy": false, "disk_low": true,
			"stable_seconds": 0, "last_contact_seconds": null, "dead_seconds": 1.5}
	]}`, string(b))
}

// leaderlessNode is a node of a cluster without a leader, which responds once and then no more.
type leaderlessNode struct {
	nodev1.UnimplementedNodeServer
	asked        atomic.Bool
	expiresFirst bool // the node notices the deadline before the client does
}

func (l *leaderlessNode) WatchCluster(_ *nodev1.WatchClusterRequest, stream nodev1.Node_WatchClusterServer) error {
	if l.asked.Swap(true) {
		if l.expiresFirst {
			return status.FromContextError(context.DeadlineExceeded).Err()
		}
		<-stream.Context().Done()
		return stream.Context().Err()
	}
	return stream.Send(&nodev1.ClusterView{NodeId: "n1.00000001", Peers: []*nodev1.Peer{{Id: "n1.00000001"}, {Id: "n2.00000002"}}})
}

// A command that needs the leader reports that there is none, even if its timeout passes during a call.
func TestACommandWithoutALeader(t *testing.T) {
	for _, expiresFirst := range []bool{false, true} {
		withGrowingTimeout(t, func(timeout time.Duration) bool {
			addr := serve(t, func(s *grpc.Server) { nodev1.RegisterNodeServer(s, &leaderlessNode{expiresFirst: expiresFirst}) })
			got := logd(t, "", "operator", "raft", "remove-peer", "-address", addr, "-timeout", timeout.String(), "n2.00000002")
			return failsWith(t, got, "n1.00000001 knows no leader; a majority of the nodes must be up")
		})
	}
}

// An operator who cannot connect to the leader can request a leadership transfer through a follower.
func TestTransferFromALeaderThatCannotBeReached(t *testing.T) {
	opt := devOptions(t)
	opt.Heartbeat = 300 * time.Millisecond
	c, err := devcluster.Start(opt)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	waitClusterReady(t, c)
	admin := c.Files(tlsconf.RoleAdmin)
	// On a busy machine an election can happen at any time, so each attempt looks up the current leader.
	testutil.Eventually(t, testTimeout, func() error {
		old, err := c.WaitLeader(testutil.Context(t, testTimeout))
		require.NoError(t, err)
		follower := otherNode(c, old)
		old.Block()
		defer old.Heal()
		got := logd(t, "", "operator", "raft", "transfer-leader", "-address", follower.Addr(),
			"-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key, "-id", follower.Agent().ID())
		if got.code != 0 {
			return errors.New(got.stderr)
		}
		require.Equal(t, "==> "+follower.Agent().ID()+" leads\n", got.stdout)
		return nil
	})
}
