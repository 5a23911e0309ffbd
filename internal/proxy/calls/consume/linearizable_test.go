package consume_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func linearizableRequest(offset uint64) *logv1.ConsumeRequest {
	return &logv1.ConsumeRequest{Offset: offset, Linearizable: true}
}

// A client's linearizable read goes to one follower and to no other node: the follower asks the
// leader, the proxy does not.
func TestLinearizableConsume(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(10)
		p := forwardtest.NewProxy(t, c, nil)
		for i := range uint64(10) {
			resp, err := p.Consume(forwardtest.Context(t, 5*time.Second), linearizableRequest(i))
			require.NoError(t, err)
			require.Equal(t, i, resp.Record.Offset)
		}
		_, err := p.Consume(forwardtest.Context(t, 5*time.Second), linearizableRequest(10))
		forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
		require.Empty(t, c.Nodes["a"].Fetches, "the proxy accepts a follower's OUT_OF_RANGE for a linearizable read")
		for _, id := range []string{"b", "c"} {
			for _, f := range c.Nodes[id].Fetches {
				require.True(t, f.Linearizable)
			}
		}
		require.EqualValues(t, 11, p.Metric("linearizable_reads_total"))

		// The session's other reads do not see an older log.
		require.Zero(t, p.Metric("session_asks_total"))
		before := len(c.Nodes["b"].Fetches)
		_, err = p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		require.Zero(t, p.Metric("session_asks_total"))
		f := c.Nodes["b"].Fetches
		if len(f) == before {
			f = c.Nodes["c"].Fetches
		}
		last := f[len(f)-1]
		require.False(t, last.Linearizable)
		require.Equal(t, uint64(10), last.MinPosition)
	})
}

// The proxy tries another node if a follower is behind the position that the leader reported, has lost its leader, or
// is refused by the leader.
func TestLinearizableConsumeIsRetriedByReason(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(10)
	p := forwardtest.NewProxy(t, c, nil)
	c.Nodes["b"].Set(func() { c.Nodes["b"].Lag = 5 })
	c.Nodes["c"].Set(func() {
		c.Nodes["c"].OnFetch = func(*nodev1.FetchRequest) error {
			return apierr.NotLeader{Leader: "a", Address: "a:8400", Term: 1}
		}
	})
	for i := range uint64(10) {
		resp, err := p.Consume(forwardtest.Context(t, 5*time.Second), linearizableRequest(i))
		require.NoError(t, err)
		require.Equal(t, i, resp.Record.Offset)
	}
	require.NotEmpty(t, c.Nodes["a"].Fetches)

	// Without a leader the read waits, and fails only when the hold timeout has passed.
	c.Lead("")
	q := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 100 * time.Millisecond })
	_, err := q.Consume(forwardtest.Context(t, 20*time.Second), linearizableRequest(0))
	forwardtest.RequireReason(t, apierr.ReasonNotRead, err)
	done := make(chan error, 1)
	go func() {
		_, err := p.Consume(forwardtest.Context(t, 20*time.Second), linearizableRequest(9))
		done <- err
	}()
	require.Eventually(t, func() bool { return p.Metric("linearizable_reads_total") == 11 }, 20*time.Second, time.Millisecond)
	c.Lead("b")
	c.Nodes["b"].Set(func() { c.Nodes["b"].Lag = 0 })
	require.NoError(t, <-done)
}

func TestLinearizableIsNotForStreams(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	s, err := p.ConsumeStream(forwardtest.Context(t, 5*time.Second), linearizableRequest(math.MaxUint64))
	require.NoError(t, err)
	_, err = s.Recv()
	forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
}
