package consume_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// countFetches returns how many fetches the nodes were asked for, and how many are open.
func countFetches(c *forwardtest.Cluster) (total, open int) {
	for _, n := range c.Nodes {
		n.Mu.Lock()
		total += len(n.Fetches)
		n.Mu.Unlock()
		open += int(n.InFlight())
	}
	return total, open
}

// awaitOpenFetches waits until n fetches are open. A fetch ends a moment after its last tail has left.
func awaitOpenFetches(t *testing.T, c *forwardtest.Cluster, n int) {
	t.Helper()
	require.Eventually(t, func() bool { _, open := countFetches(c); return open == n }, 20*time.Second, time.Millisecond)
}

// servingNode returns the node that streams are read from.
func servingNode(c *forwardtest.Cluster) (source *forwardtest.Node) {
	for _, n := range c.Nodes {
		if n.InFlight() > 0 {
			source = n
		}
	}
	return source
}

// longStallTimeout is a stall timeout for tests that count fetches on a busy machine.
const longStallTimeout = time.Minute

type stream = grpc.ServerStreamingClient[logv1.ConsumeResponse]

// tailFrom opens a stream and waits for its header.
func tailFrom(t *testing.T, p *forwardtest.Proxy, ctx context.Context, offset uint64) stream {
	t.Helper()
	s, err := p.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: offset})
	require.NoError(t, err)
	_, err = s.Header()
	require.NoError(t, err)
	return s
}

// withSmallWindow returns a client of p on a new connection with a small, fixed flow-control window. So little data can
// be in transit to a tail that does not read. By default, gRPC widens the window at unpredictable moments.
func withSmallWindow(p *forwardtest.Proxy) *forwardtest.Proxy {
	return &forwardtest.Proxy{LogClient: logv1.NewLogClient(p.Dial(grpc.WithStaticStreamWindowSize(64 << 10)))}
}

// breakStreams ends the streams of n, and waits until the proxy has noticed.
func breakStreams(t *testing.T, p *forwardtest.Proxy, n *forwardtest.Node) {
	t.Helper()
	_, before := p.Hints.All()
	n.Kill()
	require.Eventually(t, func() bool { _, failed := p.Hints.All(); return len(failed) > len(before) }, 20*time.Second, time.Millisecond)
	n.Revive()
}
