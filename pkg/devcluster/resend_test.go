package devcluster_test

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// cutStream loses its first batch, or only the acknowledgement. It calls cut before it fails.
type cutStream struct {
	grpc.ClientStream
	isDelivered bool
	sent        chan struct{}
	cut         func()
}

func (s cutStream) SendMsg(m any) error {
	defer close(s.sent)
	if s.isDelivered {
		return s.ClientStream.SendMsg(m)
	}
	return nil
}

func (s cutStream) RecvMsg(m any) error {
	<-s.sent
	if s.isDelivered {
		_ = s.ClientStream.RecvMsg(m)
	}
	s.cut()
	return forwardtest.ErrCut
}

// addProducers appends a record for each of n new producers.
func addProducers(ctx context.Context, t *testing.T, conn grpc.ClientConnInterface, n int) {
	t.Helper()
	stream, err := nodev1.NewNodeClient(conn).Append(metadata.AppendToOutgoingContext(relay.ForPrincipal(ctx, "client"), record.MetadataLocations, "true"))
	require.NoError(t, err)
	parts := []*nodev1.Part{{Topic: record.DefaultTopic, Count: 1, Records: record.AppendToBatch(nil, nil)}}
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() {
		for range n { // Recv reports errors
			_ = stream.Send(&nodev1.AppendRequest{ProducerId: []byte(rand.Text()[:16]), Count: 1, Parts: parts})
		}
		_ = stream.CloseSend()
	})
	for range n {
		_, err := stream.Recv()
		require.NoError(t, err)
	}
}

func TestAResentFirstBatchIsAppendedOnce(t *testing.T) {
	t.Parallel()
	const remembered = 4096
	ctx := testutil.Context(t, 2*time.Minute)
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	cert, err := tlsconf.Load(c.Files("proxy1"))
	require.NoError(t, err)
	dial := func(opts ...grpc.DialOption) *grpc.ClientConn {
		node, err := client.Dial(c.Nodes()[0].Addr(), cert.Client(tlsconf.ALPNgRPC, "", ""), opts...)
		require.NoError(t, err)
		t.Cleanup(func() { _ = node.Close() })
		return node.Conn()
	}
	direct, log := dial(), clustertest.Dial(t, c).Log()
	addProducers(ctx, t, direct, remembered)

	for name, tc := range map[string]struct {
		isDelivered bool
		others      int
		offset      uint64 // the expected offset, relative to the next offset before the produce
		reason      apierr.Reason
	}{
		"never arrived":   {others: remembered - 1, offset: remembered - 1},
		"just remembered": {isDelivered: true, others: remembered - 1},
		"forgotten":       {isDelivered: true, others: remembered, reason: apierr.ReasonOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			var isCut atomic.Bool
			conn := dial(grpc.WithStreamInterceptor(func(
				call context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
			) (grpc.ClientStream, error) {
				s, err := open(call, d, cc, method, opts...)
				if err != nil || isCut.Swap(true) {
					return s, err
				}
				return cutStream{s, tc.isDelivered, make(chan struct{}), func() { addProducers(ctx, t, direct, tc.others) }}, nil
			}))
			before, err := log.Offsets(ctx)
			require.NoError(t, err)
			var tables forwardtest.Cluster
			tables.Holder.SetPosition(record.Position(before.Next))
			tables.Holder.Publish(route.New(route.Spec{Term: 1, Leader: forwardtest.BareNode{ClientConn: conn}}))
			p := forwardtest.NewProxy(t, &tables, func(c *forward.Config) {
				c.Relay.HoldTimeout = time.Minute
				c.Relay.Principal = func(context.Context) (string, error) { return "client", nil }
			})

			first, failure := p.Produce(ctx, forwardtest.Request("first"))
			next, err := p.Produce(ctx, forwardtest.Request("next"))
			require.NoError(t, err)
			require.Equal(t, 1, int(next.GetOffset()-before.Next)-tc.others, "copies of the first record")
			require.Equal(t, tc.reason, apierr.ReasonOf(failure))
			if tc.reason == "" {
				require.Equal(t, before.Next+tc.offset, first.GetOffset())
			}
		})
	}
}
