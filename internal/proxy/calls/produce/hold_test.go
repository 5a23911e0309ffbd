package produce_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestHoldUntilALeaderIsElected(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	p := forwardtest.NewProxy(t, c, nil)
	got := forwardtest.ProduceAsync(t, p, "x")
	got2 := forwardtest.ProduceAsync(t, p, "x")
	c.Lead("a")
	require.NoError(t, <-got)
	require.NoError(t, <-got2)
	require.Len(t, c.Values(), 2)
}

func TestHoldEnds(t *testing.T) {
	forwardtest.Run(t, "never sent", func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 50 * time.Millisecond })
		_, err := p.Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request("x"))
		forwardtest.RequireReason(t, apierr.ReasonNotSent, err)
		require.Equal(t, codes.Unavailable, status.Code(err))
	})
	forwardtest.Run(t, "sent", func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Nodes["a"].OnAcked = func(*nodev1.AppendRequest) error { c.Lead(""); return forwardtest.ErrCut }
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 50 * time.Millisecond })
		_, err := p.Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request("x"))
		forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, err)
		require.Equal(t, codes.Aborted, status.Code(err))
	})
	forwardtest.Run(t, "refused by every leader", func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { return apierr.Draining{} }
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 50 * time.Millisecond })
		_, err := p.Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request("x"))
		forwardtest.RequireReason(t, apierr.ReasonNotSent, err)
		require.Empty(t, c.Values())
	})
	forwardtest.Run(t, "refused for a rate limit", func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error {
			return apierr.Overloaded{RetryAfter: time.Millisecond, Why: "past it", Limit: "produce_rate"}
		}
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 50 * time.Millisecond })
		var trailer metadata.MD
		_, err := p.Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request("x"), grpc.Trailer(&trailer))
		forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
		require.ErrorContains(t, err, "past it")
		info, _ := apierr.From(err)
		require.Equal(t, "produce_rate", info.Metadata[apierr.KeyLimit], "the error names the limit")
		require.Equal(t, []string{"250"}, trailer["grpc-retry-pushback-ms"])
	})
	forwardtest.Run(t, "refused for a low disk", func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error {
			return apierr.Overloaded{RetryAfter: time.Millisecond, IsDiskLow: true}
		}
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 50 * time.Millisecond })
		_, err := p.Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request("x"))
		info, _ := apierr.From(err)
		require.Equal(t, "low", info.Metadata[apierr.KeyDisk])
	})
	forwardtest.Run(t, "a late acknowledgement of the deposed leader", func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 200 * time.Millisecond })
		sent, response := make(chan struct{}), make(chan struct{})
		c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { close(sent); <-response; return nil }
		first := forwardtest.ProduceAsync(t, p, "first")
		<-sent
		c.Holder.Publish(route.New(route.Spec{ClusterID: forwardtest.ClusterID, Term: 2}))
		require.Eventually(t, p.Forwarder.Produces.IsStalled, 10*time.Second, time.Millisecond)
		second := forwardtest.ProduceAsync(t, p, "second")
		require.Eventually(t, func() bool { return p.Metric("held_records_total") == 1 }, 10*time.Second, time.Millisecond)
		close(response)
		if err := <-first; err != nil {
			forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, err)
		}
		forwardtest.RequireReason(t, apierr.ReasonNotSent, <-second)
		forwardtest.RequireReason(t, apierr.ReasonNotSent, <-forwardtest.ProduceAsync(t, p, "third"))
		require.Equal(t, []string{"first"}, c.Values())
	})
	forwardtest.Run(t, "before the client's deadline", func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		p := forwardtest.NewProxy(t, c, nil)
		_, err := p.Produce(forwardtest.Context(t, 3*time.Second), forwardtest.Request("x"))
		forwardtest.RequireReason(t, apierr.ReasonNotSent, err)
	})
}

// The proxy holds a bounded amount of records for all clients together, and tells a client that finds no capacity when to
// retry. When a client leaves, the proxy releases its records at once. (../DESIGN.md X18, X20)
func TestHoldIsBounded(t *testing.T) {
	for name, tc := range map[string]struct {
		edit func(*forward.Config)
		size int
		fit  int
	}{
		"in count": {func(cfg *forward.Config) { cfg.Produce.HoldRecords = 4 }, 10, 4},
		"in bytes": {func(cfg *forward.Config) { cfg.Produce.HoldBytes = 3 * 2000 }, 1500, 3},
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			p := forwardtest.NewProxy(t, c, tc.edit)
			v := strings.Repeat("x", tc.size)
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			errs := make(chan error, tc.fit)
			for range tc.fit {
				client := p.NewClient()
				go func() { _, err := client.Produce(ctx, forwardtest.Request(v)); errs <- err }()
			}
			awaitHeld(t, p, tc.fit)
			var trailer metadata.MD
			_, err := p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request(v), grpc.Trailer(&trailer))
			forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
			require.Equal(t, codes.ResourceExhausted, status.Code(err))
			require.ErrorContains(t, err, "the proxy has reached its limit of held produces")
			require.Equal(t, []string{"250"}, trailer["grpc-retry-pushback-ms"])
			// Cancellation releases the held records, even without a leader.
			cancel()
			for range tc.fit {
				require.Equal(t, codes.Canceled, status.Code(<-errs))
			}
			awaitHeld(t, p, 0)
			require.Zero(t, p.Metric("produce_bytes_held"))
			c.Lead("a")
			_, err = p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request("after"))
			require.NoError(t, err)
			require.Equal(t, []string{"after"}, c.Values()) // the cancelled records were never sent
		})
	}
}

// Records that were sent are kept after their clients' time is up, since they may have to be
// sent again. They no longer count in number, but their bytes count until the leader has given
// the batch an outcome.
func TestFrozenBatchesAreCounted(t *testing.T) {
	big := strings.Repeat("x", 4500)
	for name, tc := range map[string]struct {
		silent bool // the leader does not respond, and then refuses; else the stream breaks
		stream bool
	}{
		"appended":               {},
		"appended from a stream": {stream: true},
		"refused in the end":     {silent: true},
	} {
		forwardtest.Run(t, name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = 50 * time.Millisecond })
			a, response := c.Nodes["a"], make(chan struct{})
			if tc.silent {
				a.OnAppend = func(*nodev1.AppendRequest) error {
					c.Holder.Publish(route.New(route.Spec{ClusterID: forwardtest.ClusterID, Term: 2}))
					<-response
					return apierr.Draining{}
				}
			} else {
				a.OnAcked = func(*nodev1.AppendRequest) error { c.Lead(""); return forwardtest.ErrCut }
			}
			send := func(v string) error {
				_, err := p.NewClient().Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request(v))
				return err
			}
			if tc.stream {
				s, err := p.ProduceStream(forwardtest.Context(t, 20*time.Second))
				require.NoError(t, err)
				require.NoError(t, s.Send(forwardtest.Request(big)))
				_, err = s.Recv()
				forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, err)
			} else {
				forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, send(big))
			}
			awaitHeld(t, p, 0)
			bytes := p.Metric("produce_bytes_held")
			require.GreaterOrEqual(t, bytes, float64(len(big)), "the bytes of the sent record still count")
			require.Less(t, bytes, float64(len(big)+100))
			a.Set(func() { a.OnAcked, a.OnAppend = nil, nil })
			close(response)
			c.Lead("a")
			require.Eventually(t, func() bool { return p.Metric("produce_bytes_held") == 0 }, 10*time.Second, time.Millisecond)
			require.Zero(t, p.Metric("produce_records_held"))
			require.NoError(t, send(big))
		})
	}
}

// Retries of reads do not delay a produce.
func TestReadersDoNotHoldUpProduces(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Fill(1)
		p := forwardtest.NewProxy(t, c, nil)
		_, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		a := c.Nodes["a"]
		a.Set(func() { a.OnFetch = func(*nodev1.FetchRequest) error { return apierr.Draining{} } })
		ctx, cancel := context.WithCancel(context.Background())
		var readers sync.WaitGroup
		defer readers.Wait()
		defer cancel()
		for range 100 {
			readers.Go(func() { _, _ = p.Consume(ctx, &logv1.ConsumeRequest{}) })
		}
		for p.Metric("read_retries_total") <= 150 {
			time.Sleep(time.Millisecond)
		}
		var refusals atomic.Int64
		a.Set(func() {
			a.OnAppend = func(*nodev1.AppendRequest) error {
				if refusals.Add(1) < 4 {
					return apierr.Draining{}
				}
				return nil
			}
		})
		begun := time.Now()
		_, err = p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request("x"))
		require.NoError(t, err)
		require.Less(t, time.Since(begun), time.Second, "a refused stream waits no longer than its own backoff")
	})
}

// A client does not get DRAINING when a node stops, because it would conclude that the proxy is stopping.
func TestANodesDrainingDoesNotReachTheClient(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Fill(1)
		p := forwardtest.NewProxy(t, c, nil)
		c.Nodes["a"].Set(func() { c.Nodes["a"].OnFetch = func(*nodev1.FetchRequest) error { return apierr.Draining{} } })
		_, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{})
		forwardtest.RequireReason(t, apierr.ReasonNotRead, err)
	})
}

// The proxy limits the number of very small records in a batch, so that the batch stays within the node's size limit
// after the node has added a timestamp to each record.
func TestBatchOfVeryManyRecords(t *testing.T) {
	const n = 40_000
	c := forwardtest.NewCluster(t, "a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		withLongTimeouts(cfg)
		cfg.Produce.HoldRecords, cfg.Produce.StreamRecords, cfg.Produce.StreamBytes = 4*n, n, 64<<20
	})
	s, err := p.ProduceStream(forwardtest.Context(t, 30*time.Second))
	require.NoError(t, err)
	for range n {
		require.NoError(t, s.Send(&logv1.ProduceRequest{}))
	}
	awaitHeld(t, p, n)
	c.Lead("a")
	for i := range uint64(n) {
		resp, err := s.Recv()
		require.NoError(t, err)
		require.Equal(t, i, resp.Offset)
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	require.LessOrEqual(t, slices.Max(c.Batches), 16384)
}
