package forward_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const mib = 1 << 20

// largeValue is a record value of almost a MiB.
var largeValue = strings.Repeat("x", mib-8<<10)

// newRateLimitedProxy returns a proxy whose principals have rates. It takes the principal of a call from the
// metadata.
func newRateLimitedProxy(t *testing.T, c *forwardtest.Cluster, rates throttle.Rates) *forwardtest.Proxy {
	t.Helper()
	limit, err := throttle.New(throttle.Config{Rates: rates, Namespace: "logproxy"})
	require.NoError(t, err)
	return forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Relay.Rates = limit
		cfg.Relay.Principal = forwardtest.PrincipalFromMetadata
	})
}

// A call past the rate is refused before it is queued, and a gRPC client is told when to retry.
func TestProduceRateRefusesCalls(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p := newRateLimitedProxy(t, c, throttle.Rates{Produce: mib})
		alice := forwardtest.Context(t, time.Hour, "test-principal", "alice")
		for range 4 {
			_, err := p.Produce(alice, forwardtest.Request(largeValue))
			require.NoError(t, err)
		}
		time.Sleep(20 * time.Millisecond)
		var trailer metadata.MD
		_, err := p.Produce(alice, forwardtest.Request(largeValue), grpc.Trailer(&trailer))
		forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
		require.ErrorContains(t, err, "produce_rate")
		info, _ := apierr.From(err)
		require.Equal(t, []string{fmt.Sprint(info.RetryAfter().Milliseconds())}, trailer.Get("grpc-retry-pushback-ms"))
		require.Len(t, c.Values(), 4)
		_, err = p.Produce(forwardtest.Context(t, time.Hour, "test-principal", "bob"), forwardtest.Request(largeValue))
		require.NoError(t, err, "each principal has its own rate")
		time.Sleep(info.RetryAfter() + time.Millisecond)
		_, err = p.Produce(alice, forwardtest.Request(largeValue))
		require.NoError(t, err)
	})
}

// A stream past the rate waits, and all its records are in the log once and in order.
func TestProduceRateSlowsStreams(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const records = 24
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p := newRateLimitedProxy(t, c, throttle.Rates{Produce: mib})
		s, err := p.ProduceStream(forwardtest.Context(t, time.Hour, "test-principal", "alice"))
		require.NoError(t, err)
		begun := time.Now()
		go func() {
			for i := range records {
				if s.Send(forwardtest.Request(fmt.Sprintf("%02d%s", i, largeValue))) != nil {
					return
				}
			}
			_ = s.CloseSend()
		}()
		bob := forwardtest.Context(t, time.Hour, "test-principal", "bob")
		bobRecords := 0
		for i := range records {
			resp, err := s.Recv()
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("%02d", i), c.Values()[resp.GetOffset()][:2])
			if i > 4 && i%6 == 0 { // alice waits
				start := time.Now()
				_, err := p.Produce(bob, forwardtest.Request("b"))
				require.NoError(t, err)
				require.Less(t, time.Since(start), 100*time.Millisecond)
				bobRecords++
			}
		}
		require.InDelta(t, float64(20*time.Second), float64(time.Since(begun)), float64(time.Second), "a burst of four records, then one per second")
		require.Len(t, c.Values(), records+bobRecords, "no record is appended twice")
	})
}

// A consume stream that exceeds its principal's rate waits between records. Unary reads of that principal still get a
// share of the rate. A stream of another principal at the same offset does not wait.
func TestConsumeRate(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const records, size = 200, 60 << 10
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p := newRateLimitedProxy(t, c, throttle.Rates{Consume: mib})
		c.FillBig(records, size)
		begun := time.Now()
		s, err := p.ConsumeStream(forwardtest.Context(t, time.Hour, "test-principal", "alice"), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		for i := range uint64(records) {
			resp, err := s.Recv()
			require.NoError(t, err)
			require.Equal(t, i, resp.GetRecord().GetOffset())
			if i != 120 {
				continue
			}
			read := -1
			for ; err == nil; read++ {
				_, err = p.Consume(forwardtest.Context(t, time.Hour, "test-principal", "alice"), &logv1.ConsumeRequest{})
			}
			require.InDelta(t, 2*mib/size, read, 2, "unary reads get a burst of 2 MiB")
			forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
			require.ErrorContains(t, err, "consume_rate")
			start := time.Now()
			other, err := p.ConsumeStream(forwardtest.Context(t, time.Hour, "test-principal", "bob"), &logv1.ConsumeRequest{})
			require.NoError(t, err)
			for range 4 {
				_, err := other.Recv()
				require.NoError(t, err)
			}
			_, err = p.Consume(forwardtest.Context(t, time.Hour, "test-principal", "carol"), &logv1.ConsumeRequest{})
			require.NoError(t, err)
			require.Less(t, time.Since(start), 500*time.Millisecond)
		}
		require.Greater(t, time.Since(begun), 6*time.Second, "a burst of 4 MiB, then nearly 8 MiB at 1 MiB per second")
	})
}

// If a node refuses a read because the principal exceeds its rate, the proxy does not retry at any node, since retries
// come out of a budget that all principals share.
func TestANodesRateLimitIsNotRetried(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(1)
	for _, id := range c.Order {
		n := c.Nodes[id]
		n.Mu.Lock()
		n.OnFetch = func(*nodev1.FetchRequest) error {
			return apierr.Overloaded{RetryAfter: 1500 * time.Millisecond, Why: "consume_rate", Limit: "consume_rate"}
		}
		n.Mu.Unlock()
	}
	p := forwardtest.NewProxy(t, c, nil)
	_, err := p.Consume(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{})
	forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
	info, _ := apierr.From(err)
	require.Equal(t, 1500*time.Millisecond, info.RetryAfter())
	require.Zero(t, p.Metric("read_retries_total"))
	_, failed := p.Hints.All()
	require.Empty(t, failed, "the node is not reported as failed")
}

// If a node is overloaded, the proxy asks another one. If all nodes stay overloaded until the client's
// deadline, the client gets that error.
func TestAnOverloadedNodeIsSkipped(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(1)
	refuse := func(ids ...string) {
		for _, id := range ids {
			n := c.Nodes[id]
			n.Mu.Lock()
			n.OnFetch = func(*nodev1.FetchRequest) error { return apierr.Overloaded{RetryAfter: time.Second} }
			n.Mu.Unlock()
		}
	}
	p := forwardtest.NewProxy(t, c, nil)
	refuse("b", "c")
	_, err := p.Consume(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	refuse("a")
	_, err = p.Consume(forwardtest.Context(t, time.Second), &logv1.ConsumeRequest{})
	forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
}
