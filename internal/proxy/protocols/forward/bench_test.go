package forward_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// benchPair returns a client of the leader, and a client of a proxy in front of it.
func benchPair(b *testing.B) (direct, through logv1.LogClient) {
	l := &forwardtest.Endless{Size: 100, Count: 200}
	up := grpc.NewServer()
	nodev1.RegisterNodeServer(up, l)
	logv1.RegisterLogServer(up, l)
	leader, proxy := forwardtest.ServeThrough(b, up)
	return logv1.NewLogClient(leader), logv1.NewLogClient(proxy)
}

func BenchmarkProduce(b *testing.B) {
	for _, clients := range []int{1, 64, 256} {
		for _, way := range []string{"direct", "proxy"} {
			b.Run(fmt.Sprintf("clients=%d/%s", clients, way), func(b *testing.B) {
				direct, through := benchPair(b)
				client := direct
				if way == "proxy" {
					client = through
				}
				req := forwardtest.Request(string(make([]byte, 100)))
				testutil.BenchmarkCalls(b, clients, func() error {
					_, err := client.Produce(context.Background(), req)
					return err
				})
			})
		}
	}
}

func BenchmarkProduceStream(b *testing.B) {
	_, client := benchPair(b)
	s, err := client.ProduceStream(context.Background())
	require.NoError(b, err)
	req := forwardtest.Request(string(make([]byte, 100)))
	b.ReportAllocs()
	b.ResetTimer()
	go func() {
		for range b.N {
			if s.Send(req) != nil {
				return
			}
		}
		_ = s.CloseSend()
	}()
	for range b.N {
		_, err := s.Recv()
		require.NoError(b, err)
	}
}

func BenchmarkConsumeStream(b *testing.B) {
	_, client := benchPair(b)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s, err := client.ConsumeStream(ctx, &logv1.ConsumeRequest{})
	require.NoError(b, err)
	b.ReportAllocs()
	for b.Loop() {
		_, err := s.Recv()
		require.NoError(b, err)
	}
}
