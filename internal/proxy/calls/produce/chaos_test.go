package produce_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// acks has the offsets that clients were told.
type acks struct {
	mu sync.Mutex
	at map[string]uint64
}

func (a *acks) put(v string, offset uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.at[v] = offset
}

// requireOnce checks that every acknowledged record is in the log once, at the offset that its
// client was told, and that the log has no other records.
func requireOnce(t *testing.T, c *forwardtest.Cluster, a *acks) {
	t.Helper()
	vs := c.Values()
	seen := map[string]int{}
	for i, v := range vs {
		if j, ok := seen[v]; ok {
			t.Fatalf("%s is at %d and at %d", v, j, i)
		}
		seen[v] = i
	}
	for v, offset := range a.at {
		i, ok := seen[v]
		require.True(t, ok, "%s was acknowledged and is lost", v)
		require.EqualValues(t, i, offset, v)
	}
	require.Len(t, vs, len(a.at))
}

// 1,000 producers, half unary and half streams, work through 20 changes of leader of every
// kind. No client sees an error, every record is in the log once, and each client's records are
// in its order. (../DESIGN.md X10–X13; P3, P7)
func TestManyProducersThroughLeaderChanges(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	ids := []string{"a", "b", "c"}
	c := forwardtest.NewCluster(t, ids...)
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Produce.AckTimeout = 500 * time.Millisecond
		cfg.Relay.HoldTimeout = 60 * time.Second
		cfg.Produce.BatchBytes = 4 << 10
	})
	const producers, changes = 1000, 20
	acked := &acks{at: map[string]uint64{}}
	ctx, stop := context.WithTimeout(context.Background(), 90*time.Second)
	defer stop()
	changed := make(chan struct{})
	var wg sync.WaitGroup
	for i := range producers {
		wg.Go(func() {
			if i%2 == 0 {
				for n := 0; ; n++ {
					v := fmt.Sprintf("u%d-%d", i, n)
					resp, err := p.Produce(ctx, forwardtest.Request(v))
					if err != nil {
						t.Errorf("%s: %v", v, err)
						return
					}
					acked.put(v, resp.Offset)
					if wait.IsClosed(changed) {
						return
					}
				}
			}
			s, err := p.ProduceStream(ctx)
			if err != nil {
				t.Errorf("stream %d: %v", i, err)
				return
			}
			const ahead = 3
			for n := 0; ; n++ {
				more := !wait.IsClosed(changed)
				if more {
					if err := s.Send(forwardtest.Request(fmt.Sprintf("s%d-%d", i, n))); err != nil {
						t.Errorf("stream %d: send: %v", i, err)
						return
					}
				} else {
					_ = s.CloseSend()
				}
				for m := max(0, n-ahead); n >= ahead || !more; m++ {
					resp, err := s.Recv()
					if errors.Is(err, io.EOF) && !more && m == n {
						return
					}
					if err != nil {
						t.Errorf("stream %d: %v", i, err)
						return
					}
					acked.put(fmt.Sprintf("s%d-%d", i, m), resp.Offset)
					if more {
						break
					}
				}
			}
		})
	}

	logLen := func() int { c.Mu.Lock(); defer c.Mu.Unlock(); return len(c.Records) }
	current := "a"
	for k := range changes {
		grown := logLen() + 500
		require.Eventually(t, func() bool { return logLen() > grown || t.Failed() }, 30*time.Second, time.Millisecond)
		old, next := c.Nodes[current], ids[(k+1)%len(ids)]
		hit := make(chan struct{})
		once := sync.OnceFunc(func() { close(hit) })
		fail := func(err error) func(*nodev1.AppendRequest) error {
			return func(*nodev1.AppendRequest) error { c.Elect(next); once(); return err }
		}
		die := func(*nodev1.AppendRequest) error { c.Elect(next); old.Kill(); once(); return forwardtest.ErrCut }
		namesSuccessor := false // whether the old leader responds to the next batch with NOT_LEADER
		switch rng.IntN(7) {
		case 0:
			old.Set(func() { old.OnAppend = die })
		case 1:
			old.Set(func() { old.OnAcked = die })
		case 2:
			old.Set(func() { old.OnAcked = fail(apierr.OutcomeUnknown{}) })
			namesSuccessor = true
		case 3:
			old.Set(func() { old.OnAppend = fail(apierr.Draining{}) })
		case 4: // the leader is deposed, and names its successor
			c.Elect(next)
			once()
			namesSuccessor = true
		case 5: // SIGSTOP
			old.Freeze()
			c.Elect(next)
			once()
		case 6: // a time without any leader
			c.Elect("")
			c.Publish()
			c.Elect(next)
			once()
		}
		select {
		case <-hit:
		case <-ctx.Done():
			t.Fatal("the leader received no batch")
		}
		if hintsOnly := namesSuccessor && rng.IntN(4) > 0; !hintsOnly {
			c.Publish()
		}
		grown = logLen() + 10
		require.Eventually(t, func() bool { return logLen() > grown || t.Failed() }, 30*time.Second, time.Millisecond)
		c.Publish() // the next change begins with a current table
		old.Thaw()
		old.Revive()
		old.Set(func() { old.OnAppend, old.OnAcked = nil, nil })
		current = next
	}
	close(changed)
	wg.Wait()
	requireOnce(t, c, acked)
	// The records of each client are in its order.
	last := map[string]int{}
	for _, v := range c.Values() {
		var clientID, n int
		_, err := fmt.Sscanf(v[1:], "%d-%d", &clientID, &n)
		require.NoError(t, err)
		key := v[:1] + strconv.Itoa(clientID)
		require.Equal(t, last[key], n, key)
		last[key]++
	}
	awaitHeld(t, p, 0)
	require.Zero(t, p.Metric("produce_bytes_held"))
	t.Logf("%d records in %d batches, %v resent, %v duplicates", len(acked.at), len(c.Batches), p.Metric("batches_resent_total"), p.Metric("batches_duplicate_total"))
}

// Leaders change, and clients come and go with short deadlines. A record whose client was told
// NOT_SENT is not in the log, and no record is there twice. Records reach a new leader at once.
func TestShortDeadlinesThroughLeaderChanges(t *testing.T) {
	testutil.Bubble(t, produceWithShortDeadlines)
}

func produceWithShortDeadlines(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Produce.AckTimeout = 30 * time.Millisecond
		cfg.Relay.HoldTimeout = 40 * time.Millisecond
	})
	acked := &acks{at: map[string]uint64{}}
	notSent := sync.Map{}
	changed := make(chan struct{})
	var wg sync.WaitGroup
	stop := sync.OnceFunc(func() { close(changed); wg.Wait() })
	defer stop()
	for i := range 100 {
		wg.Go(func() {
			for n := 0; ; n++ {
				v := fmt.Sprintf("u%d-%d", i, n)
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration(5+i)*time.Millisecond)
				resp, err := p.Produce(ctx, forwardtest.Request(v))
				cancel()
				switch {
				case err == nil:
					acked.put(v, resp.Offset)
				case apierr.ReasonOf(err) == apierr.ReasonNotSent:
					notSent.Store(v, true)
				}
				select {
				case <-changed:
					return
				case <-time.After(time.Duration(1+rand.IntN(3)) * time.Millisecond): // virtual time passes only while all wait
				}
			}
		})
	}
	logLen := func() int { c.Mu.Lock(); defer c.Mu.Unlock(); return len(c.Records) }
	for k := range 20 {
		current, next := c.Nodes[[]string{"a", "b"}[k%2]], []string{"b", "a"}[k%2]
		switch k % 4 {
		case 0:
			current.Freeze()
		case 1:
			c.Lead("")
		case 2:
			current.Set(func() { current.OnAppend = func(*nodev1.AppendRequest) error { return apierr.Draining{} } })
		case 3:
			current.Set(func() { current.OnAcked = func(*nodev1.AppendRequest) error { return forwardtest.ErrCut } })
		}
		before := p.Metric("hold_expired_total")
		require.Eventually(t, func() bool { return p.Metric("hold_expired_total") > before }, 20*time.Second, time.Millisecond)
		c.Lead(next)
		current.Thaw()
		current.Set(func() { current.OnAppend, current.OnAcked = nil, nil })
		grown := logLen() + 50
		require.Eventually(t, func() bool { return logLen() > grown }, 10*time.Millisecond, time.Millisecond, "change %d", k)
	}
	stop()
	vs := map[string]bool{}
	for i, v := range c.Values() {
		require.False(t, vs[v], "%s is in the log twice", v)
		vs[v] = true
		if offset, ok := acked.at[v]; ok {
			require.EqualValues(t, i, offset)
		}
		_, ok := notSent.Load(v)
		require.False(t, ok, "%s is in the log, and its client was told that it was not sent", v)
	}
	for v := range acked.at {
		require.True(t, vs[v], v)
	}
	awaitHeld(t, p, 0)
}
