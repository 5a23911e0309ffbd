package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

// lossyConn is a client's connection that loses all answers of its proxy from some moment on.
type lossyConn struct {
	net.Conn
	dropReplies *atomic.Bool
	once        sync.Once
	closed      chan struct{}
}

func (c *lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.dropReplies.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *lossyConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// dialLossy returns a naive connection, and a flag that makes it lose all answers.
func (w *world) dialLossy(addr string) (*grpc.ClientConn, *atomic.Bool) {
	dropReplies := new(atomic.Bool)
	conn := w.closeOnCleanup(harness.Naive(addr,
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return &lossyConn{Conn: c, dropReplies: dropReplies, closed: make(chan struct{})}, nil
		})))
	return conn, dropReplies
}

// Clients use several proxies with one principal, and one more proxy with another.
func TestSeveralProxies(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	r := history.NewRecorder()
	var proxies [3]*harness.Proxy
	var clients [3]logv1.LogClient
	for i, principal := range []string{"app", "app", "other"} {
		p, err := w.AddProxy(fmt.Sprintf("principal = %q\n", principal))
		require.NoError(t, err)
		proxies[i], clients[i] = p, logv1.NewLogClient(w.recordedConn(r, fmt.Sprint("client ", i), p, principal))
	}
	w.up()
	rec := func(value string) *logv1.ProduceRequest {
		return &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}}
	}
	put := func(c logv1.LogClient, id, value string) uint64 {
		t.Helper()
		ctx := w.ctx
		if id != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, "logd-request-id", id)
		}
		resp, err := c.Produce(ctx, rec(value), grpc.WaitForReady(true))
		require.NoError(t, err)
		return resp.GetOffset()
	}

	// P3: the proxy is killed after the append was committed, before its client got the answer. The client
	// retries through another proxy, and the record is in the log once.
	for round := range 4 {
		conn, dropReplies := w.dialLossy(proxies[0].Addr)
		lossy := logv1.NewLogClient(r.Conn(conn, history.Caller{Name: fmt.Sprint("unlucky ", round), Session: proxies[0].Name, Principal: "app"}))
		at := put(lossy, "", "before") + 1
		id, value := fmt.Sprint("id ", round), fmt.Sprint("value ", round)
		dropReplies.Store(true)
		ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(w.ctx, "logd-request-id", id))
		result := make(chan error, 1)
		go func() {
			_, err := lossy.Produce(ctx, rec(value))
			result <- err
		}()
		w.awaitCommitted(at)
		require.NoError(t, proxies[0].Kill())
		cancel()
		require.Error(t, <-result, "the client must not receive the answer")
		for range 2 {
			require.Equal(t, at, put(clients[1], id, value))
		}
		require.Equal(t, at+1, put(clients[2], id, value), "each principal has its own request ids")
		require.Equal(t, at+2, put(clients[1], id+"'", value))
		resp, err := clients[1].Consume(w.ctx, &logv1.ConsumeRequest{Offset: at, Linearizable: true})
		require.NoError(t, err)
		require.Equal(t, value, string(resp.GetRecord().GetValue()))
		require.NoError(t, proxies[0].Start())
		require.NoError(t, w.ProxyReady(w.ctx, proxies[0]))
		require.Equal(t, at, put(clients[0], id, value), "a retry through the restarted proxy is deduplicated too")
	}

	// A linearizable read through one proxy sees records that were acknowledged through another, at any node,
	// without a common session or position.
	for i := range 60 {
		off := put(clients[i%2], "", "x")
		resp, err := clients[2].Consume(w.ctx, &logv1.ConsumeRequest{Offset: off, Linearizable: true})
		require.NoError(t, err)
		require.Equal(t, off, resp.GetRecord().GetOffset())
		_, err = clients[2].Consume(w.ctx, &logv1.ConsumeRequest{Offset: off + 1, Linearizable: true})
		require.Equal(t, apierr.ReasonOutOfRange, apierr.ReasonOf(err), "%v", err)
	}
	_, report := w.verifyHistory(r, 0, put(clients[0], "", "last")+1)
	require.Equal(t, 4, report.Unknown, "only the four calls with lost answers have an unknown outcome")
}

// awaitCommitted waits until the record at the given position is visible at the leader.
func (w *world) awaitCommitted(position uint64) {
	w.t.Helper()
	w.until("the record is committed", func() error {
		if st, err := w.Stats(w.ctx, w.leader()); err != nil || st.GetVisible() > position {
			return err
		}
		return errors.New("not committed yet")
	})
}
