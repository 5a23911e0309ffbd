package nodev1_test

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// fakeNode stands in for a follower in a cluster of three.
type fakeNode struct{ nodev1.UnimplementedNodeServer }

func (fakeNode) WatchCluster(_ *nodev1.WatchClusterRequest, stream grpc.ServerStreamingServer[nodev1.ClusterView]) error {
	return stream.Send(&nodev1.ClusterView{
		NodeId: "node1.0a1b2c3d", Term: 7, LeaderId: "node2.4e5f6a7b",
		Peers: []*nodev1.Peer{
			{Id: "node1.0a1b2c3d", RpcAddr: "node1:8400", Voter: true},
			{Id: "node2.4e5f6a7b", RpcAddr: "node2:8400", Voter: true},
			{Id: "node3.8c9d0e1f", RpcAddr: "node3:8400", Voter: true},
		},
	})
}

// printLeader prints the leader that the node's first view names.
func printLeader(ctx context.Context, node nodev1.NodeClient) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream
	stream, err := node.WatchCluster(ctx, &nodev1.WatchClusterRequest{})
	if err != nil {
		return err
	}
	view, err := stream.Recv()
	if err != nil {
		return err
	}
	for _, peer := range view.GetPeers() {
		if peer.GetId() == view.GetLeaderId() {
			fmt.Printf("%s at %s leads in term %d\n", peer.GetId(), peer.GetRpcAddr(), view.GetTerm())
		}
	}
	return nil
}

// A caller asks any node for the leader of the cluster.
func Example() {
	listener, err := net.Listen("tcp", "127.0.0.1:0") // a node listens on port 8400
	if err != nil {
		fmt.Println(err)
		return
	}
	server, ended := grpc.NewServer(), make(chan error)
	nodev1.RegisterNodeServer(server, fakeNode{})
	go func() { ended <- server.Serve(listener) }()

	// A real node accepts only mutual TLS.
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		fmt.Println(err)
		return
	}
	err = errors.Join(printLeader(context.Background(), nodev1.NewNodeClient(conn)), conn.Close())

	server.GracefulStop()
	if err := errors.Join(err, <-ended); err != nil {
		fmt.Println(err)
	}
	// Output: node2.4e5f6a7b at node2:8400 leads in term 7
}
