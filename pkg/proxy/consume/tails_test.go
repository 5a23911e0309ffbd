package consume_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/proxy/forward/forwardtest"
)

// fetched returns how many fetches the nodes were asked for, and how many are open.
func fetched(c *forwardtest.Cluster) (asked, now int) {
	for _, n := range c.Nodes {
		n.Mu.Lock()
		asked += len(n.Fetches)
		n.Mu.Unlock()
		now += int(n.InFlight())
	}
	return asked, now
}

// untilOpen waits until n fetches are open. A fetch ends a moment after its last tail has left.
func untilOpen(t *testing.T, c *forwardtest.Cluster, n int) {
	t.Helper()
	require.Eventually(t, func() bool { _, now := fetched(c); return now == n }, 20*time.Second, time.Millisecond)
}

// reading returns the node that streams are read from.
func reading(c *forwardtest.Cluster) (on *forwardtest.Node) {
	for _, n := range c.Nodes {
		if n.InFlight() > 0 {
			on = n
		}
	}
	return on
}

// unhurried is a stall timeout for tests that count fetches on a busy machine.
const unhurried = time.Minute

type stream = grpc.ServerStreamingClient[logv1.ConsumeResponse]

// expectBig reads n records of FillBig.
func expectBig(t *testing.T, s stream, from, n, size int) {
	t.Helper()
	for i := from; i < from+n; i++ {
		resp, err := s.Recv()
		require.NoError(t, err)
		require.EqualValues(t, i, resp.Record.Offset)
		require.True(t, bytes.Equal(forwardtest.BigValue(uint64(i), size), resp.Record.Value))
	}
}

// tailFrom opens a stream and waits for its header.
func tailFrom(t *testing.T, p *forwardtest.Proxy, ctx context.Context, offset uint64) stream {
	t.Helper()
	s, err := p.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: offset})
	require.NoError(t, err)
	_, err = s.Header()
	require.NoError(t, err)
	return s
}

// narrow returns a client of p on a new connection with a small, fixed flow-control window. So little data can be in
// transit to a tail that does not read. By default, gRPC widens the window at unpredictable moments.
func narrow(p *forwardtest.Proxy) *forwardtest.Proxy {
	return &forwardtest.Proxy{LogClient: logv1.NewLogClient(p.Dial(grpc.WithStaticStreamWindowSize(64 << 10)))}
}

// cut ends the streams of n, and waits until the proxy has noticed.
func cut(t *testing.T, p *forwardtest.Proxy, n *forwardtest.Node) {
	t.Helper()
	_, before := p.Hints.All()
	n.Kill()
	require.Eventually(t, func() bool { _, failed := p.Hints.All(); return len(failed) > len(before) }, 20*time.Second, time.Millisecond)
	n.Revive()
}
