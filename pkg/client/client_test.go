package client_test

import (
	"context"
	"errors"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memlog"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

// service is a log in memory whose lowest offset is 3. A lookup by time returns the requested timestamp as the offset,
// so that a test can see which timestamp the client sent.
type service struct{ memlog.Log }

func (s *service) GetOffsets(_ context.Context, req *logv1.GetOffsetsRequest) (*logv1.GetOffsetsResponse, error) {
	res := &logv1.GetOffsetsResponse{Lowest: 3, Next: uint64(len(s.Records()))}
	if req.Time != nil {
		at := uint64(req.GetTime())
		res.AtTime = &at
	}
	return res, nil
}

func (s *service) GetServers(context.Context, *logv1.GetServersRequest) (*logv1.GetServersResponse, error) {
	return &logv1.GetServersResponse{Servers: []*logv1.Server{{Id: "n1", IsLeader: true}}}, nil
}

func serve(t *testing.T, s logv1.LogServer, lis net.Listener, opts ...grpc.ServerOption) {
	t.Helper()
	srv := grpc.NewServer(opts...)
	logv1.RegisterLogServer(srv, s)
	testutil.Serve(t, srv, lis)
}

func dial(t *testing.T, s logv1.LogServer, opts ...grpc.DialOption) *client.Client {
	t.Helper()
	lis := testutil.Listen(t)
	serve(t, s, lis)
	return connect(t, lis, opts...)
}

// connect returns a client of the server on lis. The client ends with the test.
func connect(t *testing.T, lis net.Listener, opts ...grpc.DialOption) *client.Client {
	t.Helper()
	c, err := client.Dial(lis.Addr().String(), nil, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func record(i int) *logv1.Record { return &logv1.Record{Value: []byte(strconv.Itoa(i))} }

func TestProducerCountsAndKeepsOrder(t *testing.T) {
	s := &service{}
	c := dial(t, s)
	ctx := testutil.Context(t, time.Minute)
	p, err := c.Producer(ctx, 4)
	require.NoError(t, err)
	const n = 1000
	for i := range n {
		require.NoError(t, p.Send(ctx, record(i)))
	}
	require.NoError(t, p.Close(ctx))
	require.Equal(t, client.Acked{Sent: n, Acked: n, First: 0, Last: n - 1}, p.Progress())
	require.NoError(t, p.Close(ctx), "a second Close succeeds too")
	require.Error(t, p.Send(ctx, record(0)))

	var got []string
	require.NoError(t, c.ConsumeRange(ctx, 10, n, func(r *logv1.Record) error {
		got = append(got, string(r.GetValue()))
		return nil
	}))
	require.Len(t, got, n-10)
	require.Equal(t, "10", got[0])
	require.Equal(t, "999", got[len(got)-1])
}

func TestProducerReportsProgressAfterAFailure(t *testing.T) {
	c := dial(t, &memlog.Log{Limit: 7})
	ctx := testutil.Context(t, time.Minute)
	p, err := c.Producer(ctx, 2)
	require.NoError(t, err)
	for i := 0; err == nil; i++ {
		err = p.Send(ctx, record(i))
	}
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	require.Equal(t, codes.ResourceExhausted, status.Code(p.Close(ctx)))
	require.EqualValues(t, 7, p.Progress().Acked)
	require.EqualValues(t, 6, p.Progress().Last)
}

func TestRecordsWithoutAResponseAreAnError(t *testing.T) {
	c := dial(t, &memlog.Log{DropAcks: true})
	ctx := testutil.Context(t, time.Minute)
	p, err := c.Producer(ctx, 0)
	require.NoError(t, err)
	require.NoError(t, p.Send(ctx, record(1)))
	require.ErrorContains(t, p.Close(ctx), "1 records unanswered")
	require.Zero(t, p.Progress().Acked)
}

func TestSendWaitsForTheWindowAndTheContext(t *testing.T) {
	c := dial(t, &memlog.Log{DropAcks: true})
	ctx := testutil.Context(t, time.Minute)
	p, err := c.Producer(ctx, 1)
	require.NoError(t, err)
	require.NoError(t, p.Send(ctx, record(1)))
	stop, cancel := context.WithCancel(ctx)
	cancel()
	require.ErrorIs(t, p.Send(stop, record(2)), context.Canceled)
	require.EqualValues(t, 1, p.Progress().Sent)
	require.ErrorIs(t, p.Close(stop), context.Canceled)
}

func TestConsumeReturnsTheCallbacksError(t *testing.T) {
	s := memlog.Of("0", "1")
	c := dial(t, s)
	enough := errors.New("enough")
	require.ErrorIs(t, c.Consume(testutil.Context(t, time.Minute), 0, func(*logv1.Record) error { return enough }), enough)
}

func TestConsumeDeliversNothingAfterItsContextHasEnded(t *testing.T) {
	ctx, cancel := context.WithCancel(testutil.Context(t, time.Minute))
	defer cancel()
	calls := 0
	err := dial(t, memlog.Of(make([]string, 1000)...)).Consume(ctx, 0, func(*logv1.Record) error {
		calls++
		if calls == 500 { // by then, further records have arrived
			cancel()
		}
		return nil
	})
	require.ErrorContains(t, err, "canceled")
	require.Equal(t, 500, calls)
}

func TestFollowResumesAfterABrokenStream(t *testing.T) {
	s := memlog.Of("0", "1", "2", "3", "4")
	s.BreakAt(2, nil)
	enough := errors.New("enough")
	var got []string
	require.ErrorIs(t, dial(t, s).Follow(testutil.Context(t, time.Minute), 1, func(r *logv1.Record) error {
		got = append(got, string(r.GetValue()))
		if len(got) == 4 {
			return enough
		}
		return nil
	}), enough)
	require.Equal(t, []string{"1", "2", "3", "4"}, got)
	require.False(t, s.IsBreakPending(), "the server did break the stream")
}

// An error from the server itself ends Follow, even if it carries no apierr reason.
func TestFollowReturnsAServerError(t *testing.T) {
	for _, serverErr := range []error{status.Error(codes.Unknown, "a fault"), apierr.PermissionDenied{}.GRPCStatus().Err()} {
		s := memlog.Of("0", "1")
		s.BreakAt(1, serverErr)
		err := dial(t, s).Follow(testutil.Context(t, time.Minute), 0, func(*logv1.Record) error { return nil })
		require.Equal(t, status.Code(serverErr), status.Code(err), "%v", err)
	}
}

func TestUnaryCalls(t *testing.T) {
	s := &service{}
	c := dial(t, s)
	ctx := testutil.Context(t, time.Minute)
	off, err := c.Produce(ctx, record(0))
	require.NoError(t, err)
	require.Zero(t, off)
	got, err := c.Read(ctx, 0)
	require.NoError(t, err)
	require.Equal(t, "0", string(got.GetValue()))
	_, err = c.Read(ctx, 1)
	require.Equal(t, apierr.ReasonOutOfRange, apierr.ReasonOf(err))
	o, err := c.Offsets(ctx)
	require.NoError(t, err)
	require.Equal(t, client.Offsets{Lowest: 3, Next: 1}, o)
	at, err := c.OffsetAt(ctx, time.Unix(0, 42))
	require.NoError(t, err)
	require.EqualValues(t, 42, at)
	at, err = c.OffsetAt(ctx, time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC))
	require.NoError(t, err)
	require.EqualValues(t, uint64(1<<63-1), at)
	servers, err := c.Servers(ctx)
	require.NoError(t, err)
	require.Len(t, servers, 1)
}

func TestMutualTLSAndUnixSocket(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	t.Run("mTLS", func(t *testing.T) {
		lis, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		server := ca.Source(t, tlsconf.RoleProxy, "p1").Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleClient)
		serve(t, &service{}, lis, grpc.Creds(credentials.NewTLS(server)))
		c, err := client.Dial(lis.Addr().String(), ca.Source(t, tlsconf.RoleClient, "me").Client(tlsconf.ALPNgRPC, "", ""))
		require.NoError(t, err)
		defer c.Close()
		_, err = c.Offsets(testutil.Context(t, time.Minute))
		require.NoError(t, err)
	})
	t.Run("unix socket", func(t *testing.T) {
		path := testutil.SocketDir(t) + "/log.sock"
		lis, err := net.Listen("unix", path)
		require.NoError(t, err)
		serve(t, &service{}, lis)
		for _, address := range []string{path, "unix://" + path} {
			c, err := client.Dial(address, nil)
			require.NoError(t, err)
			_, err = c.Offsets(testutil.Context(t, time.Minute))
			require.NoError(t, err)
			require.NoError(t, c.Close())
		}
	})
}

func TestDialRefusesInvalidAddresses(t *testing.T) {
	for _, address := range []string{"", "host", "http://host:1", "unix://relative"} {
		_, err := client.Dial(address, nil)
		require.Error(t, err, address)
	}
}
