package client_test

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// stalledTopics acknowledges nothing until resume is closed.
type stalledTopics struct {
	logv1.UnimplementedTopicsServer
	isDeaf bool // it does not read either
	resume chan struct{}
}

func (s *stalledTopics) ProduceBatchStream(stream logv1.Topics_ProduceBatchStreamServer) error {
	if err := stream.SendHeader(metadata.Pairs("logd-log-topic", "default")); err != nil {
		return err
	}
	counts := make(chan int, 1<<16)
	go func() {
		defer close(counts)
		if s.isDeaf {
			<-s.resume
		}
		for message, err := stream.Recv(); err == nil; message, err = stream.Recv() {
			counts <- len(message.GetRecords())
		}
	}()
	<-s.resume
	var next uint64
	for count := range counts {
		if err := stream.Send(&logv1.ProduceBatchResponse{Offsets: []uint64{next}}); err != nil {
			return err
		}
		next += uint64(count)
	}
	return nil
}

// fillWindow sends records until Send waits, and returns their number. It then checks that the stream goes on.
func fillWindow(t *testing.T, server stalledTopics, window int, r *logv1.Record) (sent int) {
	testutil.Bubble(t, func(t *testing.T) {
		server.resume = make(chan struct{})
		pipe, srv := bufconn.Listen(1<<16), grpc.NewServer(grpc.StaticStreamWindowSize(1<<16), grpc.MaxRecvMsgSize(16<<20))
		logv1.RegisterTopicsServer(srv, &server)
		testutil.Serve(t, srv, pipe)
		c, err := client.Dial("/never/opened", nil, grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return pipe.DialContext(ctx) }))
		require.NoError(t, err)
		defer c.Close()
		p, err := c.Producer(t.Context(), window)
		require.NoError(t, err)

		ctx, cancel := context.WithCancelCause(t.Context())
		go func() {
			synctest.Wait()
			cancel(io.ErrNoProgress)
		}()
		for err = p.Send(ctx, r); err == nil; err = p.Send(ctx, r) {
			sent++
		}
		require.ErrorIs(t, err, io.ErrNoProgress)
		require.Equal(t, client.Acked{Sent: uint64(sent)}, p.Progress(), "a record whose Send has failed is not in doubt")

		close(server.resume)
		require.NoError(t, p.Send(t.Context(), r))
		require.NoError(t, p.Close(t.Context()))
		require.Equal(t, client.Acked{Sent: uint64(sent + 1), Acked: uint64(sent + 1), Last: uint64(sent)}, p.Progress())
	})
	return sent
}

func TestTheDefaultWindowIsBoundedInBytes(t *testing.T) {
	sized := func(n int) *logv1.Record { return &logv1.Record{Value: make([]byte, n)} }
	withHeader := &logv1.Record{Headers: []*logv1.Header{{Key: "h", Value: make([]byte, 100_000)}}}
	for name, c := range map[string]struct {
		server stalledTopics
		window int
		record *logv1.Record
		want   int
	}{
		"small":                   {record: sized(100), want: 8 << 20 / (102 + 32)},
		"empty":                   {record: sized(0), want: 8 << 20 / 32},
		"large":                   {record: sized(1_000_000), want: 8},
		"headers count":           {record: withHeader, want: 8 << 20 / (proto.Size(withHeader) + 32)},
		"larger than the window":  {record: sized(9 << 20), want: 1},
		"DefaultWindow is counts": {window: client.DefaultWindow, record: sized(100), want: 1024},
		"explicit, beyond 8 MiB":  {window: 12, record: sized(1_000_000), want: 12},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, fillWindow(t, c.server, c.window, c.record)) })
	}
}

func TestSendEndsWithItsContextWhileTheServerDoesNotRead(t *testing.T) {
	sent := fillWindow(t, stalledTopics{isDeaf: true}, 0, &logv1.Record{Value: make([]byte, 1000)})
	require.Less(t, sent, 1000, "flow control holds the stream, and not its window")
}

func TestManyDefaultWindowsAreSlowedDownAndNotRefused(t *testing.T) {
	t.Parallel()
	const streams, count = 16, 1000 // four times what the node takes at a time
	cluster := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes, o.Heartbeat = 1, 0
		o.Configure = func(n *config.Node) { n.Log.MaxInFlight = 4 * config.MiB }
	})
	ctx := testutil.Context(t, 2*time.Minute)
	r := &logv1.Record{Value: make([]byte, 1000)}
	for _, role := range []tlsconf.Role{"", tlsconf.RoleClient} {
		c := dialCounting(t, cluster, role)
		var all sync.WaitGroup
		for range streams {
			p, err := c.Producer(ctx, 0)
			require.NoError(t, err)
			all.Go(func() {
				for i := 0; i < count && p.Send(ctx, r) == nil; i++ {
				}
				assert.NoError(t, p.Close(ctx))
				assert.EqualValues(t, count, p.Progress().Acked)
			})
		}
		all.Wait()
	}
}
