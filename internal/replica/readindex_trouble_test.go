package replica_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// delayNet is a network that can delay the responses to a node, and cut a node off. Writes that a cut blocked
// arrive when it ends.
type delayNet struct {
	mu      sync.Mutex
	rng     *rand.Rand               // guarded by mu
	slow    map[string]time.Duration // the longest delay of responses, by node; guarded by mu
	cut     string                   // the node that is cut off; guarded by mu
	changed chan struct{}            // closed and replaced, under mu, when cut changes
}

func (l *delayNet) isolate(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut = id
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *delayNet) delay(id string, maxDelay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slow[id] = maxDelay
}

type delayConn struct {
	net.Conn
	l        *delayNet
	from, to string
	once     sync.Once
	closed   chan struct{}
}

func (c *delayConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// Read returns received data, after a random delay if the node is slow. A cut does not hold back data that was
// sent before it.
func (c *delayConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.l.mu.Lock()
	var delay time.Duration
	if maxDelay := c.l.slow[c.from]; maxDelay > 0 {
		delay = time.Duration(c.l.rng.Int64N(int64(maxDelay)))
	}
	c.l.mu.Unlock()
	if delay > 0 {
		wait.SleepUnless(delay, c.closed)
	}
	return n, err
}

func (c *delayConn) Write(b []byte) (int, error) {
	for {
		c.l.mu.Lock()
		wait, changed := c.l.cut == c.from || c.l.cut == c.to, c.l.changed
		c.l.mu.Unlock()
		if !wait {
			return c.Conn.Write(b)
		}
		select {
		case <-changed:
		case <-c.closed:
			return 0, net.ErrClosed
		}
	}
}

// countStaleReads cuts leaders off repeatedly while old answers to them are still on their way. It counts the
// linearizable reads, and the stale ones, which missed a record acknowledged before they began.
func countStaleReads(t *testing.T, seed uint64, rounds int) (reads, stale int) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx := context.Background()
		l := &delayNet{rng: rand.New(rand.NewPCG(seed, 0)), slow: map[string]time.Duration{}, changed: make(chan struct{})}
		c := newCluster(t, func(cfg *replica.Config) {
			cfg.Heartbeat = 300 * time.Millisecond
			if cfg.ID == nodeID(1) {
				cfg.Heartbeat = 3 * time.Second // it keeps believing that it leads for a long time
			}
		})
		defer c.close()
		c.wrap = func(from, to string, conn net.Conn) net.Conn {
			return &delayConn{Conn: conn, l: l, from: from, to: to, closed: make(chan struct{})}
		}
		ids := c.boot(3)
		c.produce([16]byte{1}, 0, "first")

		var mu sync.Mutex
		acked := uint64(1) // guarded by mu, as reads and stale are
		stop := make(chan struct{})
		stopped := func() bool { return wait.IsClosed(stop) }
		var wg sync.WaitGroup
		wg.Go(func() {
			for seq := uint64(1); !stopped(); {
				for _, id := range ids {
					r := c.node(id).r
					if r.View().State != replica.StateLeader {
						continue
					}
					p, err := r.Submit(sequenced(1, 0, seq, fmt.Sprint(seq)))
					if err != nil {
						continue
					}
					bounded, cancel := context.WithTimeout(ctx, 400*time.Millisecond)
					res, err := p.Wait(bounded)
					cancel()
					if err == nil {
						mu.Lock()
						acked = max(acked, uint64(res.FirstOffset)+1)
						mu.Unlock()
						seq++
						break
					}
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
		for _, id := range ids {
			wg.Go(func() {
				for !stopped() {
					mu.Lock()
					want := acked
					mu.Unlock()
					bounded, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
					at, err := c.node(id).r.ReadIndex(bounded)
					cancel()
					if err == nil {
						mu.Lock()
						reads++
						if uint64(at) < want {
							stale++
						}
						mu.Unlock()
					}
					time.Sleep(7 * time.Millisecond)
				}
			})
		}
		for range rounds {
			old := c.leader()
			if first := c.node(ids[0]); old != first {
				if old.r.Transfer(ctx, first.id) != nil {
					time.Sleep(100 * time.Millisecond)
					continue
				}
				time.Sleep(500 * time.Millisecond)
				old = first
			}
			l.delay(old.id, 3*time.Second)
			time.Sleep(50 * time.Millisecond)
			l.isolate(old.id)
			time.Sleep(4 * time.Second)
			l.delay(old.id, 0)
			l.isolate("")
			time.Sleep(time.Second)
		}
		close(stop)
		wg.Wait()
		require.Greater(t, acked, uint64(rounds), "produces went on")
	})
	return reads, stale
}

// Whatever happens to leaders, no linearizable read misses a record that was acknowledged before it began.
func TestNoStaleReadsDuringPartitions(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	seed := uint64(simSeed(t))
	reads, stale := countStaleReads(t, seed, 20)
	t.Logf("%d reads", reads)
	require.Greater(t, reads, 1000)
	require.Zero(t, stale)
}
