package consume_test

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Any number of tails at the same offset cost the cluster one fetch. The fetch ends when the last tail has left.
// (../DESIGN.md X30)
//
// It needs virtual time: the ring serves a new tail only for a second, and the first tails may take longer on a busy machine.
func TestTailsShareOneFetch(t *testing.T) { testutil.Bubble(t, testTailsShareOneFetch) }

func testTailsShareOneFetch(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(20)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
	ctx, cancel := context.WithCancel(forwardtest.Context(t, 60*time.Second))
	defer cancel()
	const tails = 500
	var streams []stream
	for range tails {
		streams = append(streams, tailFrom(t, p, ctx, 20))
	}
	p.AwaitMetric(t, "tails_sharing", tails)
	c.Fill(50)
	for _, s := range streams {
		forwardtest.Expect(t, s, 20, 50)
	}
	started, open := countFetches(c)
	require.Equal(t, []int{1, 1}, []int{started, open})
	require.EqualValues(t, tails, p.Metric("tails"))
	require.EqualValues(t, 1, p.Metric("tail_fetches"))
	require.Zero(t, p.Metric("tail_falls_behind_total"))
	require.Greater(t, p.Metric("tail_ring_bytes"), 0.0)

	// A tail that comes later, a little behind, reads the records that the ring still has.
	forwardtest.Expect(t, tailFrom(t, p, ctx, 30), 30, 40)
	started, _ = countFetches(c)
	require.Equal(t, 1, started)

	cancel()
	for _, s := range streams {
		_, err := s.Recv()
		require.Equal(t, codes.Canceled, status.Code(err))
	}
	awaitOpenFetches(t, c, 0)
	for _, metric := range []string{"tails", "tails_sharing", "tail_fetches", "tail_ring_bytes"} {
		p.AwaitMetric(t, metric, 0)
	}
}

// A fetch belongs to one principal and one routing key.
func TestFetchesAreSeparatePerPrincipalAndRoutingKey(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Fill(5)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Consume.StallTimeout = longStallTimeout
		cfg.Relay.Principal = forwardtest.PrincipalFromMetadata
	})
	for _, md := range [][]string{{"test-principal", "x"}, {"test-principal", "y"}, {"test-principal", "y", "logd-routing-key", "k"}} {
		for range 2 {
			forwardtest.Expect(t, tailFrom(t, p, forwardtest.Context(t, 20*time.Second, md...), 0), 0, 5)
		}
	}
	started, open := countFetches(c)
	require.Equal(t, []int{3, 3}, []int{started, open})
	var principals []string
	for _, n := range c.Nodes {
		for _, md := range n.Metadata {
			principals = append(principals, md["logd-original-principal"]...)
		}
	}
	require.ElementsMatch(t, []string{"x", "y", "y"}, principals)
}

// Tails at different offsets have different fetches. They share one as soon as they reach the same offset.
func TestTailsMergeAtTheSameOffset(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Fill(20)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
	ctx := forwardtest.Context(t, 60*time.Second)
	// One tail is at the end. Another starts at the beginning, and joins its fetch.
	x := tailFrom(t, p, ctx, 20)
	require.Eventually(t, func() bool { started, _ := countFetches(c); return started == 1 }, 20*time.Second, time.Millisecond)
	y := tailFrom(t, p, ctx, 0)
	forwardtest.Expect(t, y, 0, 20)
	p.AwaitMetric(t, "tails_sharing", 2)
	p.AwaitMetric(t, "tail_fetches", 1)
	started, _ := countFetches(c)
	require.Equal(t, 2, started)
	c.Fill(10)
	forwardtest.Expect(t, x, 20, 10)
	forwardtest.Expect(t, y, 20, 10)
	started, _ = countFetches(c)
	require.Equal(t, 2, started, "neither tail started another fetch")

	// Of two groups at the same offset, the smaller one, which is waiting, joins the larger.
	q := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
	b := c.Nodes["b"]
	x = tailFrom(t, q, ctx, 30)
	q.AwaitMetric(t, "tail_fetches", 1)
	b.Freeze() // so that y and z share a fetch before either gets a record
	y, z := tailFrom(t, q, ctx, 0), tailFrom(t, q, ctx, 0)
	q.AwaitMetric(t, "tails_sharing", 2)
	b.Thaw()
	forwardtest.Expect(t, y, 0, 30)
	forwardtest.Expect(t, z, 0, 30)
	q.AwaitMetric(t, "tails_sharing", 3)
	q.AwaitMetric(t, "tail_fetches", 1)
	c.Fill(10)
	for _, s := range []stream{x, y, z} {
		forwardtest.Expect(t, s, 30, 10)
	}
}

// A tail that does not read falls behind, delays no other tail and holds little memory. When it
// reads again it gets every record, by a fetch of its own, and shares one again at the end.
// (../DESIGN.md X30, X32)
func TestSlowTailGetsItsOwnFetch(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		const size, share = 20 << 10, 400 << 10
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.ShareBytes = share })
		ctx := forwardtest.Context(t, 60*time.Second)
		stalled := tailFrom(t, withSmallWindow(p), ctx, 0)
		var fast []stream
		for range 5 {
			fast = append(fast, tailFrom(t, p, ctx, 0))
		}
		p.AwaitMetric(t, "tails_sharing", 6)
		const rounds, n = 50, 5 // a round fits into the ring
		for round := range rounds {
			c.FillBig(n, size)
			for _, s := range fast {
				forwardtest.ExpectBig(t, s, round*n, n, size)
			}
			synctest.Wait() // the proxy has sent all that it can to the tail that does not read
			require.LessOrEqual(t, p.Metric("tail_ring_bytes"), float64(share+64<<10+2*size))
		}
		require.Greater(t, rounds*n*size, 10*share)
		_, open := countFetches(c)
		require.Equal(t, 1, open)
		forwardtest.ExpectBig(t, stalled, 0, rounds*n, size)
		require.EqualValues(t, 1, p.Metric("tail_falls_behind_total"))
		p.AwaitMetric(t, "tails_sharing", 6)
		awaitOpenFetches(t, c, 1)
		started, _ := countFetches(c)
		require.Equal(t, 2, started, "the slow tail started exactly one fetch of its own")
		c.FillBig(1, size)
		for _, s := range append(fast, stalled) {
			forwardtest.ExpectBig(t, s, rounds*n, 1, size)
		}
	})
}

// Each tail that does not read holds a bounded number of bytes, since no fetch runs ahead of
// its readers.
func TestStalledTailsPauseTheirFetch(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		const size = 100 << 10
		c.FillBig(210, size)
		p := forwardtest.NewProxy(t, c, nil)
		sent := make(chan struct{}, 1000) // buffers every batch there is
		a := c.Nodes["a"]
		a.Set(func() { a.OnBatch = func(b *nodev1.Batch) *nodev1.Batch { sent <- struct{}{}; return b } })
		var stalled []stream
		for range 5 {
			stalled = append(stalled, tailFrom(t, withSmallWindow(p), forwardtest.Context(t, 60*time.Second), 0))
		}
		p.AwaitMetric(t, "tails_sharing", 5)
		time.Sleep(5 * time.Second) // long enough to notice a fetch that runs ahead of its readers
		// The log has 30 batches of 700 KiB. The node sends only the batch that the proxy is delivering, and the batches that
		// fit into the flow-control windows.
		require.Less(t, len(sent), 20)
		require.Less(t, p.Metric("tail_ring_bytes"), float64(5<<20))
		for _, s := range stalled {
			forwardtest.ExpectBig(t, s, 0, 20, size)
		}
	})
}

// A fetch that waits for its readers does not notice that the permission to read was revoked. So a new tail does not join
// it, but asks a node.
func TestANewTailAvoidsAStaleFeed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		const size = 100 << 10
		c.FillBig(210, size)
		p := forwardtest.NewProxy(t, c, nil)
		tailFrom(t, withSmallWindow(p), forwardtest.Context(t, time.Minute), 0)
		time.Sleep(2 * time.Second)
		var fetchedAgain atomic.Bool
		a := c.Nodes["a"]
		a.Set(func() {
			a.OnBatch = func(b *nodev1.Batch) *nodev1.Batch {
				fetchedAgain.CompareAndSwap(false, b.GetFirstOffset() == 0)
				return b
			}
		})
		forwardtest.ExpectBig(t, tailFrom(t, p, forwardtest.Context(t, time.Minute), 0), 0, 1, size)
		require.True(t, fetchedAgain.Load())
	})
}

// If the node of a shared fetch fails, the fetch resumes at another node, once for all tails. If a node does not
// continue at the expected offset, all tails end with an error. (../DESIGN.md X27)
func TestSharedFetchResumes(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(10)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
	var streams []stream
	for range 20 {
		s := tailFrom(t, p, forwardtest.Context(t, 60*time.Second), 0)
		forwardtest.Expect(t, s, 0, 10)
		streams = append(streams, s)
	}
	p.AwaitMetric(t, "tails_sharing", 20)
	at := 10
	for round := range 4 {
		started, _ := countFetches(c)
		n := servingNode(c)
		n.Kill()
		c.Fill(9)
		for _, s := range streams {
			forwardtest.Expect(t, s, at, 9)
		}
		at += 9
		n.Revive()
		again, _ := countFetches(c)
		require.Equal(t, started+1, again)
		require.EqualValues(t, round+1, p.Metric("stream_resumes_total"))
	}
	for _, n := range c.Nodes {
		n.Set(func() { n.OnBatch = func(b *nodev1.Batch) *nodev1.Batch { b.FirstOffset++; return b } })
	}
	c.Fill(1)
	for _, s := range streams {
		_, err := s.Recv()
		forwardtest.RequireReason(t, apierr.ReasonResumeFailed, err)
	}
	require.EqualValues(t, 1, p.Metric("stream_resume_failed_total"))
}

// If the leader has fewer records than were delivered, the stream ends with an error.
func TestStreamFailsIfTheLogLosesDeliveredRecords(t *testing.T) {
	for name, onFetch := range map[string]func(*nodev1.FetchRequest) error{
		"out of range":     func(r *nodev1.FetchRequest) error { return apierr.OutOfRange{Offset: r.Offset, Next: 7} },
		"position unknown": func(*nodev1.FetchRequest) error { return apierr.PositionUnknown{Visible: 7} },
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			c.Fill(10)
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
			s := tailFrom(t, p, forwardtest.Context(t, 20*time.Second), 0)
			forwardtest.Expect(t, s, 0, 10)
			a := c.Nodes["a"]
			a.Set(func() { a.OnFetch = onFetch })
			breakStreams(t, p, a)
			_, err := s.Recv()
			forwardtest.RequireReason(t, apierr.ReasonResumeFailed, err)
		})
	}
}

// Streams come, go, and read slowly and fast while nodes fail, with hardly any capacity for shared
// records. Each gets exactly its records, and no fetch or memory is left in the end. (../DESIGN.md
// X27, X30)
func TestTailsComeAndGo(t *testing.T) {
	ids := []string{"a", "b", "c"}
	c := forwardtest.NewCluster(t, ids...)
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Consume.ShareBytes = 1
		cfg.Consume.StallTimeout = 350 * time.Millisecond
	})
	const total, size = 1200, 3 << 10
	c.FillBig(300, size)
	ctx := forwardtest.Context(t, 120*time.Second)
	var wg sync.WaitGroup
	for i := range 20 {
		client := p.LogClient
		if i%3 == 0 {
			client = logv1.NewLogClient(p.Dial())
		}
		wg.Go(func() {
			for from := uint64(i * 7); from < total; {
				ctx, cancel := context.WithCancel(ctx)
				s, err := client.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: from})
				if !assert.NoError(t, err) {
					cancel()
					return
				}
				// Some leave after a while and come back where they were.
				for n := 0; from < total && (i%2 == 0 || n < 200); n++ {
					resp, err := s.Recv()
					if !assert.NoError(t, err) || !assert.Equal(t, from, resp.GetRecord().GetOffset()) ||
						!assert.True(t, bytes.Equal(forwardtest.BigValue(from, size), resp.GetRecord().GetValue())) {
						cancel()
						return
					}
					from++
				}
				cancel()
			}
		})
	}
	for at := 300; at < total; at += 100 {
		c.FillBig(100, size)
		n := c.Nodes[ids[at/100%3]]
		switch at / 100 % 5 {
		case 0:
			n.Kill()
			n.Revive()
		case 1:
			n.Freeze()
			beat := time.NewTimer(5 * time.Millisecond) // a pause, shorter than a stall
			<-beat.C
			n.Thaw()
		}
	}
	wg.Wait()
	for _, metric := range []string{"tails", "tail_fetches", "tail_ring_bytes"} {
		p.AwaitMetric(t, metric, 0)
	}
	started, _ := countFetches(c)
	t.Logf("%d fetches, %v falls behind, %v resumes", started, p.Metric("tail_falls_behind_total"), p.Metric("stream_resumes_total"))
}
