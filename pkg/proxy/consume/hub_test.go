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
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/forward"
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

// narrow returns p with a connection of its own, on which little can be on its way to a tail that does not
// read. gRPC would otherwise widen the window at moments of its choice.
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

// until waits until a metric has the value want.
func until(t *testing.T, p *forwardtest.Proxy, metric string, want float64) {
	t.Helper()
	require.Eventually(t, func() bool { return p.Metric(metric) == want }, 20*time.Second, time.Millisecond, metric)
}

// Any number of tails at one place cost the cluster one fetch. When the last tail has left,
// there is none. (../DESIGN.md X30)
func TestTailsShareOneFetch(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(20)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
	ctx, cancel := context.WithCancel(forwardtest.Context(t, 60*time.Second))
	defer cancel()
	const tails = 500
	var streams []stream
	for range tails {
		streams = append(streams, tailFrom(t, p, ctx, 20))
	}
	until(t, p, "tails_sharing", tails)
	c.Fill(50)
	for _, s := range streams {
		forwardtest.Expect(t, s, 20, 50)
	}
	asked, now := fetched(c)
	require.Equal(t, []int{1, 1}, []int{asked, now})
	require.EqualValues(t, tails, p.Metric("tails"))
	require.EqualValues(t, 1, p.Metric("tail_fetches"))
	require.Zero(t, p.Metric("tail_falls_behind_total"))
	require.Greater(t, p.Metric("tail_ring_bytes"), 0.0)

	// A tail that comes later, a little behind, reads the records that the ring still has.
	forwardtest.Expect(t, tailFrom(t, p, ctx, 30), 30, 40)
	asked, _ = fetched(c)
	require.Equal(t, 1, asked)

	cancel()
	for _, s := range streams {
		_, err := s.Recv()
		require.Equal(t, codes.Canceled, status.Code(err))
	}
	untilOpen(t, c, 0)
	for _, metric := range []string{"tails", "tails_sharing", "tail_fetches", "tail_ring_bytes"} {
		until(t, p, metric, 0)
	}
}

// A fetch belongs to one principal and one routing key.
func TestTailsOfOthersAreApart(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Fill(5)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Consume.StallTimeout = unhurried
		cfg.Relay.Principal = func(ctx context.Context) (string, error) {
			return metadata.ValueFromIncomingContext(ctx, "who")[0], nil
		}
	})
	for _, md := range [][]string{{"who", "x"}, {"who", "y"}, {"who", "y", "logd-routing-key", "k"}} {
		for range 2 {
			forwardtest.Expect(t, tailFrom(t, p, forwardtest.Context(t, 20*time.Second, md...), 0), 0, 5)
		}
	}
	asked, now := fetched(c)
	require.Equal(t, []int{3, 3}, []int{asked, now})
	var who []string
	for _, n := range c.Nodes {
		for _, md := range n.Metadata {
			who = append(who, md["logd-original-principal"]...)
		}
	}
	require.ElementsMatch(t, []string{"x", "y", "y"}, who)
}

// Tails at different places have different fetches. They share one as soon as they are at the
// same place.
func TestTailsMeet(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Fill(20)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
	ctx := forwardtest.Context(t, 60*time.Second)
	// One tail is at the end. Another starts at the beginning, and joins its fetch.
	x := tailFrom(t, p, ctx, 20)
	require.Eventually(t, func() bool { asked, _ := fetched(c); return asked == 1 }, 20*time.Second, time.Millisecond)
	y := tailFrom(t, p, ctx, 0)
	forwardtest.Expect(t, y, 0, 20)
	until(t, p, "tails_sharing", 2)
	until(t, p, "tail_fetches", 1)
	asked, _ := fetched(c)
	require.Equal(t, 2, asked)
	c.Fill(10)
	forwardtest.Expect(t, x, 20, 10)
	forwardtest.Expect(t, y, 20, 10)
	asked, _ = fetched(c)
	require.Equal(t, 2, asked, "neither asked again")

	// Of two groups at the same offset, the smaller one, which is waiting, joins the larger.
	q := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
	b := c.Nodes["b"]
	x = tailFrom(t, q, ctx, 30)
	until(t, q, "tail_fetches", 1)
	b.Freeze() // so that the two behind are together before they get on
	y, z := tailFrom(t, q, ctx, 0), tailFrom(t, q, ctx, 0)
	until(t, q, "tails_sharing", 2)
	b.Thaw()
	forwardtest.Expect(t, y, 0, 30)
	forwardtest.Expect(t, z, 0, 30)
	until(t, q, "tails_sharing", 3)
	until(t, q, "tail_fetches", 1)
	c.Fill(10)
	for _, s := range []stream{x, y, z} {
		forwardtest.Expect(t, s, 30, 10)
	}
}

// A tail that does not read falls behind, delays no other tail and holds little memory. When it
// reads again it gets every record, by a fetch of its own, and shares one again at the end.
// (../DESIGN.md X30, X32)
func TestSlowTailGoesOnAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		const size, share = 20 << 10, 400 << 10
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.ShareBytes = share })
		ctx := forwardtest.Context(t, 60*time.Second)
		deaf := tailFrom(t, narrow(p), ctx, 0)
		var quick []stream
		for range 5 {
			quick = append(quick, tailFrom(t, p, ctx, 0))
		}
		until(t, p, "tails_sharing", 6)
		const rounds, n = 50, 5 // a round fits into the ring
		for round := range rounds {
			c.FillBig(n, size)
			for _, s := range quick {
				expectBig(t, s, round*n, n, size)
			}
			synctest.Wait() // the deaf tail has sent all that it can
			require.LessOrEqual(t, p.Metric("tail_ring_bytes"), float64(share+64<<10+2*size))
		}
		require.Greater(t, rounds*n*size, 10*share)
		_, now := fetched(c)
		require.Equal(t, 1, now)
		expectBig(t, deaf, 0, rounds*n, size)
		require.EqualValues(t, 1, p.Metric("tail_falls_behind_total"))
		until(t, p, "tails_sharing", 6)
		untilOpen(t, c, 1)
		asked, _ := fetched(c)
		require.Equal(t, 2, asked, "it fetched for itself once, and shares again")
		c.FillBig(1, size)
		for _, s := range append(quick, deaf) {
			expectBig(t, s, rounds*n, 1, size)
		}
	})
}

// Each tail that does not read holds a bounded number of bytes, since no fetch runs ahead of
// its readers.
func TestDeafTailsAskForNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		const size = 100 << 10
		c.FillBig(210, size)
		p := forwardtest.NewProxy(t, c, nil)
		sent := make(chan struct{}, 1000) // room for every batch there is
		a := c.Nodes["a"]
		a.Set(func() { a.OnBatch = func(b *nodev1.Batch) *nodev1.Batch { sent <- struct{}{}; return b } })
		var deaf []stream
		for range 5 {
			deaf = append(deaf, tailFrom(t, narrow(p), forwardtest.Context(t, 60*time.Second), 0))
		}
		until(t, p, "tails_sharing", 5)
		time.Sleep(5 * time.Second) // time for a fetch that does not wait for its readers to show
		// Of the 30 batches of 700 KiB: the one in hand, and what the windows take.
		require.Less(t, len(sent), 20)
		require.Less(t, p.Metric("tail_ring_bytes"), float64(5<<20))
		for _, s := range deaf {
			expectBig(t, s, 0, 20, size)
		}
	})
}

// If the node of a shared fetch fails, the fetch goes on at another node, once for all tails. A
// node that does not continue at the cursor ends all of them with an error. (../DESIGN.md X27)
func TestSharedFetchResumes(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(10)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
	var streams []stream
	for range 20 {
		s := tailFrom(t, p, forwardtest.Context(t, 60*time.Second), 0)
		forwardtest.Expect(t, s, 0, 10)
		streams = append(streams, s)
	}
	until(t, p, "tails_sharing", 20)
	at := 10
	for round := range 4 {
		asked, _ := fetched(c)
		n := reading(c)
		n.Kill()
		c.Fill(9)
		for _, s := range streams {
			forwardtest.Expect(t, s, at, 9)
		}
		at += 9
		n.Revive()
		again, _ := fetched(c)
		require.Equal(t, asked+1, again)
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

// If a principal may no longer read, all its streams end, including streams that are behind and
// could still be given fetched records.
func TestRevokedTailsEnd(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	const size = 100 << 10
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
	var streams []stream
	for range 5 {
		streams = append(streams, tailFrom(t, p, forwardtest.Context(t, 60*time.Second), 0))
	}
	deaf := tailFrom(t, narrow(p), forwardtest.Context(t, 60*time.Second), 0)
	until(t, p, "tails_sharing", 6)
	c.FillBig(30, size)
	for _, s := range streams {
		expectBig(t, s, 0, 30, size)
	}
	require.Greater(t, p.Metric("tail_ring_bytes"), float64(29*size))
	a := c.Nodes["a"]
	a.Set(func() {
		a.OnFetch = func(*nodev1.FetchRequest) error { return status.Error(codes.PermissionDenied, "no longer") }
	})
	cut(t, p, a)
	for _, s := range streams {
		_, err := s.Recv()
		require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
	}
	require.Zero(t, p.Metric("tail_ring_bytes"))
	for got := 0; ; got++ {
		_, err := deaf.Recv()
		if err != nil {
			require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
			break
		}
		require.Less(t, got, 29, "only what was on its way")
	}
}

// An error about the end of the log that a node gave for a lower position does not reach a tail
// whose session has seen more: that tail asks for itself. A tail that asks for an unreachable
// position does not affect others.
func TestVerdictsAreNotShared(t *testing.T) {
	var denied atomic.Bool
	for name, tc := range map[string]struct {
		first, second []string
		verdict       func(*nodev1.FetchRequest) error
		told          apierr.Reason
	}{
		"a session that knows the offset": {
			second: []string{"logd-session", "s", "logd-position", forwardtest.ClusterID + ":10"},
			verdict: func(r *nodev1.FetchRequest) error {
				if r.MinPosition == 10 {
					return apierr.Behind{Visible: 5} // it would have to be sure, and is deposed
				}
				return apierr.OutOfRange{Offset: r.Offset, Next: 5}
			},
			told: apierr.ReasonOutOfRange,
		},
		"a forged position": {
			first: []string{"logd-session", "s", "logd-position", forwardtest.ClusterID + ":1000"},
			verdict: func(r *nodev1.FetchRequest) error {
				switch {
				case r.MinPosition == 1000:
					return apierr.PositionUnknown{Visible: 5}
				case !denied.Swap(true): // the shared fetch, which carries no position
					return apierr.OutOfRange{Offset: r.Offset, Next: 5}
				}
				return apierr.Behind{Visible: 5}
			},
			told: apierr.ReasonPositionUnknown,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			c.Fill(5)
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
			a := c.Nodes["a"]
			asked, answer := make(chan struct{}, 100), make(chan struct{}) // room for all that are asked
			a.Set(func() {
				a.OnFetch = func(r *nodev1.FetchRequest) error {
					asked <- struct{}{}
					<-answer
					return tc.verdict(r)
				}
			})
			x := tailFrom(t, p, forwardtest.Context(t, 20*time.Second, tc.first...), 10)
			<-asked
			y := tailFrom(t, p, forwardtest.Context(t, 20*time.Second, tc.second...), 10)
			until(t, p, "tails_sharing", 2)
			close(answer)
			_, err := x.Recv()
			forwardtest.RequireReason(t, tc.told, err)
			<-asked // y asks for itself, and finds one that knows
			c.Fill(10)
			a.Set(func() { a.OnFetch = nil })
			forwardtest.Expect(t, y, 10, 5)
		})
	}
}

// The answer to a fetch from before a stream began does not decide where the log ends for that stream. Its
// client may have heard of more records since.
func TestVerdictsAreNoOlderThanTheStream(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	c.Fill(5)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
	a := c.Nodes["a"]
	asked, answer := make(chan struct{}, 1), make(chan struct{}) // x's fetch
	a.Set(func() {
		a.OnFetch = func(r *nodev1.FetchRequest) error {
			asked <- struct{}{}
			<-answer
			return apierr.OutOfRange{Offset: r.Offset, Next: 5}
		}
	})
	x := tailFrom(t, p, forwardtest.Context(t, 20*time.Second), 10)
	<-asked
	c.Fill(10) // 5 to 14, acknowledged through another proxy
	a.Set(func() { a.OnFetch = nil })
	y := tailFrom(t, p, forwardtest.Context(t, 20*time.Second), 10)
	until(t, p, "tails_sharing", 2)
	close(answer)
	_, err := x.Recv()
	forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
	forwardtest.Expect(t, y, 10, 5)
}

// If the leader has fewer records than were delivered, the stream ends with an error.
func TestDeliveredRecordsAreGone(t *testing.T) {
	for name, says := range map[string]func(*nodev1.FetchRequest) error{
		"out of range":     func(r *nodev1.FetchRequest) error { return apierr.OutOfRange{Offset: r.Offset, Next: 7} },
		"position unknown": func(*nodev1.FetchRequest) error { return apierr.PositionUnknown{Visible: 7} },
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			c.Fill(10)
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = unhurried })
			s := tailFrom(t, p, forwardtest.Context(t, 20*time.Second), 0)
			forwardtest.Expect(t, s, 0, 10)
			a := c.Nodes["a"]
			a.Set(func() { a.OnFetch = says })
			cut(t, p, a)
			_, err := s.Recv()
			forwardtest.RequireReason(t, apierr.ReasonResumeFailed, err)
		})
	}
}

// Streams come, go, and read slowly and fast while nodes fail, with hardly any room for shared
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
		until(t, p, metric, 0)
	}
	asked, _ := fetched(c)
	t.Logf("%d fetches, %v falls behind, %v resumes", asked, p.Metric("tail_falls_behind_total"), p.Metric("stream_resumes_total"))
}
