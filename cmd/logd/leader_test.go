package main

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
)

// leaderlessNode is a node of a cluster without a leader, which answers once and then no more.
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
