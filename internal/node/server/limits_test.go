package server_test

import (
	"context"
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/http2test"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// rawConn returns a client's HTTP/2 connection without a gRPC library.
func (r *rig) rawConn() *http2test.Conn {
	r.t.Helper()
	conf := r.ca.Source(r.t, tlsconf.RoleClient, "app").Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, "n1")
	conn, err := (&tls.Dialer{Config: conf}).DialContext(r.t.Context(), "tcp", r.addr)
	require.NoError(r.t, err)
	c := http2test.Wrap(r.t, conn, testTimeout)
	c.Hello()
	return c
}

func TestMessagesAreBounded(t *testing.T) {
	r := start(t)
	cc := r.dial(tlsconf.RoleProxy, "p1", grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(64<<20)))
	ctx := metadata.AppendToOutgoingContext(ctxOf(t), "logd-original-principal", "alice", "logd-locations", "true")
	s, err := nodev1.NewNodeClient(cc).Append(ctx)
	require.NoError(t, err)
	_ = s.Send(&nodev1.AppendRequest{Count: 1, Parts: []*nodev1.Part{{Topic: "default", Count: 1, Records: make([]byte, 4<<20)}}}) // it may end before it is all sent
	_, err = s.Recv()
	require.Equal(t, codes.InvalidArgument, status.Code(err), "%v", err)
	require.ErrorContains(t, err, "4194304", "the limit is named")
	_, err = logv1.NewLogClient(cc).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 5<<20)}})
	require.Equal(t, codes.InvalidArgument, status.Code(err), "%v", err)
	require.Zero(t, r.node.count())
	r.requireServing()
}

func TestHeadersAreBounded(t *testing.T) {
	r := start(t)
	big := strings.Repeat("x", 20<<10)
	_, err := r.client().GetOffsets(metadata.AppendToOutgoingContext(ctxOf(t), "x-big", big), &logv1.GetOffsetsRequest{})
	require.ErrorContains(t, err, "16384", "the gRPC client learns the limit from the server")

	c := r.rawConn()
	id := c.Call(logv1.Log_GetOffsets_FullMethodName, "x-a", big[:7<<10], "x-b", big[:7<<10], "x-c", big[:7<<10])
	c.Until("the refusal", func(f http2.Frame) bool {
		rst, ok := f.(*http2.RSTStreamFrame)
		return ok && rst.StreamID == id
	})
	// The server closes a connection that sends an endless header block.
	c.EndlessHeaders(id + 2)
	r.requireServing()
}

func TestPingsAreBounded(t *testing.T) {
	r := start(t)
	c := r.rawConn()
	c.RequirePingLimit()
	r.requireServing()
}

// Calls beyond the limit are refused with its name. None waits in the client.
func TestStreamsOfOneConnectionAreBounded(t *testing.T) {
	readers := new(server.Readers)
	r := start(t, func(c *server.Config) {
		c.MaxConcurrentStreams = 5
		c.Readers = readers
	})
	c := r.rawConn()
	for range 10 {
		id := c.Call(logv1.Log_ConsumeStream_FullMethodName)
		require.NoError(t, c.WriteData(id, true, []byte{0, 0, 0, 0, 0})) // an empty request
	}
	c.Refused(5)
	testutil.Eventually(t, testTimeout, func() error {
		if n := readers.InFlight(); n != 5 {
			return status.Errorf(codes.Unavailable, "%d streams are waiting", n)
		}
		return nil
	})
	require.NoError(t, c.Close())

	client := r.client()
	ctx, cancel := context.WithCancel(ctxOf(t))
	for range 5 {
		s, err := client.ConsumeStream(ctx, &logv1.ConsumeRequest{})
		require.NoError(t, err)
		_, err = s.Header()
		require.NoError(t, err)
	}
	_, err := client.Produce(ctxOf(t), &logv1.ProduceRequest{})
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	require.ErrorContains(t, err, "limits.max_concurrent_streams allows (5)")
	cancel()
	testutil.Eventually(t, testTimeout, func() error {
		_, err := client.Produce(ctxOf(t), &logv1.ProduceRequest{})
		return err
	})
}

// The server ends a connection when it reaches ConnectionAge, so that a replaced certificate or a node that is back
// gets noticed. No call fails because of that.
func TestConnectionsEndAtTheirAge(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *server.Config) { c.ConnectionAge = 200 * time.Millisecond })
	c := r.rawConn()
	c.RequireGoAway(http2.ErrCodeNo)
	client := r.client()
	for begin := time.Now(); time.Since(begin) < time.Second; {
		_, err := client.Produce(ctxOf(t), &logv1.ProduceRequest{})
		require.NoError(t, err)
	}
}
