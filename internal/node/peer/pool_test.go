package peer

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

type respondingNode struct{ nodev1.UnimplementedNodeServer }

func (respondingNode) Stats(context.Context, *nodev1.StatsRequest) (*nodev1.StatsResponse, error) {
	return new(nodev1.StatsResponse), nil
}

func TestCallsWithShortDeadlinesReachADistantNode(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		lis, server := bufconn.Listen(1<<16), grpc.NewServer()
		nodev1.RegisterNodeServer(server, respondingNode{})
		go func() { _ = server.Serve(lis) }() // ends with Stop
		defer server.Stop()

		dials, dialTime := 0, time.Hour
		conns := pool{limit: maxConns, connect: func(_, addr string) (*grpc.ClientConn, error) {
			dials++
			delay := dialTime
			return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
					select {
					case <-time.After(delay):
					case <-ctx.Done():
					}
					return lis.DialContext(ctx)
				}))
		}}
		defer conns.Close()
		askForASecond := func() codes.Code {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return status.Code(conns.call(ctx, "n.00000001", "n", func(ctx context.Context, node nodev1.NodeClient) error {
				_, err := node.Stats(ctx, &nodev1.StatsRequest{})
				return err
			}))
		}

		for range callTimeout / time.Second {
			require.Equal(t, codes.DeadlineExceeded, askForASecond())
		}
		dialTime = 1500 * time.Millisecond
		require.Equal(t, codes.DeadlineExceeded, askForASecond())
		require.Equal(t, codes.OK, askForASecond())
		require.Equal(t, 2, dials, "the dial that hung was given up, and the slow one was not")
	})
}
