package produce_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// If no batch is in flight, a record is sent at once: no virtual time passes. (../DESIGN.md X16)
func TestALoneRecordIsSentAtOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, nil)
		begun := time.Now()
		for range 100 {
			_, err := p.Produce(context.Background(), forwardtest.Request("x"))
			require.NoError(t, err)
		}
		require.Zero(t, time.Since(begun))
		require.Len(t, c.Batches, 100)
	})
}

// A produce waits exactly as long as it should, and then gets the right error. (../DESIGN.md X18,
// X21)
func TestHoldTimes(t *testing.T) {
	const step = 5 * time.Millisecond // the interval between two checks for expired records
	for name, tc := range map[string]struct {
		before  func(*forwardtest.Cluster) // prepares the cluster before the produce
		timeout time.Duration              // the client's timeout; 0: none
		wait    time.Duration
		reason  apierr.Reason
		code    codes.Code
	}{
		"no leader": {
			wait: 10 * time.Second, reason: apierr.ReasonNotSent, code: codes.Unavailable},
		"no leader, short deadline": {
			timeout: time.Second, wait: 900 * time.Millisecond, reason: apierr.ReasonNotSent, code: codes.Unavailable},
		"no leader, deadline beyond the hold timeout": {
			timeout: time.Minute, wait: 10 * time.Second, reason: apierr.ReasonNotSent, code: codes.Unavailable},
		"sent, then the leader is lost": {
			before: func(c *forwardtest.Cluster) {
				c.Lead("a")
				c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { c.Lead(""); return forwardtest.ErrCut }
			},
			wait: 10 * time.Second, reason: apierr.ReasonOutcomeUnknown, code: codes.Aborted},
		"sent, then the leader is lost, short deadline": {
			before: func(c *forwardtest.Cluster) {
				c.Lead("a")
				c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { c.Lead(""); return forwardtest.ErrCut }
			},
			timeout: 4 * time.Second, wait: 3750 * time.Millisecond, reason: apierr.ReasonOutcomeUnknown, code: codes.Aborted},
		"sent to a silent leader": { // the wait counts from when the record was sent
			before: func(c *forwardtest.Cluster) { c.Lead("a"); c.Nodes["a"].Freeze() },
			wait:   10 * time.Second, reason: apierr.ReasonOutcomeUnknown, code: codes.Aborted},
		"sent to a silent leader, short deadline": { // the client's deadline comes first
			before:  func(c *forwardtest.Cluster) { c.Lead("a"); c.Nodes["a"].Freeze() },
			timeout: time.Second, wait: 900 * time.Millisecond, reason: apierr.ReasonOutcomeUnknown, code: codes.Aborted},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := forwardtest.NewCluster(t, "a")
				if tc.before != nil {
					tc.before(c)
				}
				p := forwardtest.NewProxy(t, c, nil)
				ctx := context.Background()
				if tc.timeout > 0 {
					ctx = forwardtest.Context(t, tc.timeout)
				}
				begun := time.Now()
				_, err := p.Produce(ctx, forwardtest.Request("x"))
				forwardtest.RequireReason(t, tc.reason, err)
				require.Equal(t, tc.code, status.Code(err))
				require.GreaterOrEqual(t, time.Since(begun), tc.wait)
				require.LessOrEqual(t, time.Since(begun), tc.wait+step)
				c.Nodes["a"].Thaw()
			})
		})
	}
}

// A retry of an append stream costs a token from a budget that all principals share. If no token is left, the retry
// waits a second. So a leader that refuses a thousand principals is not asked a thousand times as often. No principal
// is starved. (../DESIGN.md X22)
func TestAppendStreamsAreBudgeted(t *testing.T) {
	suite.Join(t, "heavy")
	testutil.Bubble(t, func(t *testing.T) {
		const principals = 200
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
			cfg.Relay.HoldTimeout = time.Hour
			cfg.Relay.Principal = forwardtest.PrincipalFromMetadata
		})
		a := c.Nodes["a"]
		var refuse atomic.Bool
		refuse.Store(true)
		a.OnAppend = func(*nodev1.AppendRequest) error {
			if refuse.Load() {
				return apierr.Draining{}
			}
			return nil
		}
		var wg sync.WaitGroup
		for i := range principals {
			wg.Go(func() {
				ctx := metadata.AppendToOutgoingContext(context.Background(), "test-principal", fmt.Sprint(i))
				if _, err := p.Produce(ctx, forwardtest.Request("x")); err != nil {
					t.Errorf("principal %d: %v", i, err)
				}
			})
		}
		streams := func() int { a.Mu.Lock(); defer a.Mu.Unlock(); return a.Streams }
		time.Sleep(900 * time.Millisecond)
		synctest.Wait()
		require.LessOrEqual(t, streams(), principals+100+10, "one stream per principal, plus the retry budget")
		time.Sleep(60 * time.Second)
		synctest.Wait()
		before := streams()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		require.LessOrEqual(t, streams()-before, 10*(principals+10)*11/10, "one stream per principal and second, plus the retry budget")
		refuse.Store(false)
		wg.Wait()
		require.Len(t, c.Values(), principals)
	})
}

// When a stream's client leaves, its waiting records are released at once. The records that were sent are sent again,
// with the same bytes, until their outcome is known. Later records get other sequence numbers. (../DESIGN.md X11, X20)
func TestACancelledStreamReleasesItsWaitingRecords(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		c.Nodes["a"].Freeze()
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.BatchBytes = 1 << 10 })
		ctx, leave := context.WithCancel(context.Background())
		s, err := p.NewClient().ProduceStream(ctx)
		require.NoError(t, err)
		for i := range 300 {
			require.NoError(t, s.Send(forwardtest.Request(fmt.Sprintf("s-%d %s", i, strings.Repeat("x", 90)))))
		}
		synctest.Wait()
		require.EqualValues(t, 300, p.Metric("produce_records_held"))
		leave()
		synctest.Wait()
		sent := int(p.Metric("produce_records_held"))
		require.Positive(t, sent)
		require.Less(t, sent, 60, "five batches of at most ten records")

		got := make(chan error, 1)
		go func() { _, err := p.Produce(context.Background(), forwardtest.Request("o-0")); got <- err }()
		synctest.Wait()
		c.Lead("b") // node "a" is still frozen, so the outcome of the batches sent to it is unknown
		require.NoError(t, <-got)
		vs := c.Values()
		require.Len(t, vs, sent+1)
		require.Equal(t, "o-0", vs[sent])
		requireOrder(t, c)
		require.Zero(t, p.Metric("produce_records_held"))
		require.EqualValues(t, 5, p.Metric("batches_resent_total"))
		c.Nodes["a"].Thaw()
	})
}

// A stream waits for capacity in the proxy until the hold timeout. Then its client is told that there is no capacity, and when
// to retry. (../DESIGN.md X21)
func TestAStreamThatFindsNoCapacity(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Nodes["a"].Freeze()
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.AckTimeout, cfg.Produce.HoldRecords = time.Hour, 3 })
		for range 3 {
			client := p.NewClient()
			go func() { _, _ = client.Produce(context.Background(), forwardtest.Request("x")) }()
			synctest.Wait()
		}
		begun := time.Now()
		s, err := p.NewClient().ProduceStream(context.Background())
		require.NoError(t, err)
		require.NoError(t, s.Send(forwardtest.Request("y")))
		_, err = s.Recv()
		forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
		require.Equal(t, codes.ResourceExhausted, status.Code(err))
		require.Equal(t, []string{"250"}, s.Trailer()["grpc-retry-pushback-ms"])
		require.Equal(t, 10*time.Second, time.Since(begun))
		require.EqualValues(t, 3, p.Metric("produce_records_held"))
		c.Nodes["a"].Thaw()
		synctest.Wait()
		require.Equal(t, []string{"x", "x", "x"}, c.Values())
	})
}
