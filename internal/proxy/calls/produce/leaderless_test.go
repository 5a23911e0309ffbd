package produce_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// requireOrder checks that each client's records, "<client>-<number> …", are in the log in its
// order without a gap, and returns how many there are.
func requireOrder(t *testing.T, c *forwardtest.Cluster) int {
	t.Helper()
	next := map[string]int{}
	vs := c.Values()
	for _, v := range vs {
		clientID, rest, _ := strings.Cut(v, "-")
		var n int
		_, err := fmt.Sscanf(rest, "%d", &n)
		require.NoError(t, err)
		require.Equal(t, next[clientID], n, clientID)
		next[clientID]++
	}
	return len(vs)
}

// The leader dies under 1,000 clients, half unary and half streams that send as fast as they
// can, and there is none for five seconds. No client sees an error, the held records stay
// within the bounds, and each client's records are in the log once and in its order. (../DESIGN.md
// X10, X13, X18; P3, P7)
func TestLeaderlessUnderAThousandClients(t *testing.T) {
	suite.Join(t, "heavy")
	testutil.Bubble(t, func(t *testing.T) {
		const (
			clients, each = 1000, 24
			outage        = 5 * time.Second
			holdBytes     = 4 << 20
		)
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.HoldBytes = holdBytes })
		a := c.Nodes["a"]
		lost := make(chan struct{})
		die := sync.OnceFunc(func() { c.Lead(""); a.Kill(); close(lost) })
		a.OnAcked = func(*nodev1.AppendRequest) error {
			c.Mu.Lock()
			enough := len(c.Records) > clients*each/4
			c.Mu.Unlock()
			if enough {
				die()
				return forwardtest.ErrCut
			}
			return nil
		}

		acked := &acks{at: map[string]uint64{}}
		pad := strings.Repeat("x", 1000)
		ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second) // the timeout is in virtual time
		defer cancel()
		var conns []logv1.LogClient
		for range 50 {
			conns = append(conns, p.NewClient())
		}
		var wg sync.WaitGroup
		for i := range clients {
			client := conns[i%len(conns)]
			value := func(n int) string { return fmt.Sprintf("%d-%d %s", i, n, pad) }
			wg.Go(func() {
				if i%2 == 0 {
					for n := range each {
						resp, err := client.Produce(ctx, forwardtest.Request(value(n)))
						if err != nil {
							t.Errorf("client %d, record %d: %v", i, n, err)
							return
						}
						acked.put(value(n), resp.Offset)
					}
					return
				}
				s, err := client.ProduceStream(ctx)
				if err != nil {
					t.Errorf("client %d: %v", i, err)
					return
				}
				wg.Go(func() {
					for n := range each {
						if s.Send(forwardtest.Request(value(n))) != nil {
							return // Recv has the reason
						}
					}
					_ = s.CloseSend()
				})
				for n := 0; ; n++ {
					resp, err := s.Recv()
					if errors.Is(err, io.EOF) && n == each {
						return
					}
					if err != nil {
						t.Errorf("client %d after %d answers: %v", i, n, err)
						return
					}
					acked.put(value(n), resp.Offset)
				}
			})
		}

		<-lost
		begun := time.Now()
		peak := 0.0
		for time.Since(begun) < outage {
			time.Sleep(100 * time.Millisecond)
			synctest.Wait() // every client waits now
			peak = max(peak, p.Metric("produce_bytes_held"))
		}
		require.LessOrEqual(t, peak, float64(holdBytes))
		require.Greater(t, peak, holdBytes*0.5, "streams fill their half of the limit, and unary calls add to it")
		require.GreaterOrEqual(t, p.Metric("produce_records_held"), float64(clients/2), "every unary client's record is held")
		c.Lead("b")
		wg.Wait()
		require.False(t, t.Failed())
		require.Equal(t, clients*each, requireOrder(t, c))
		requireOnce(t, c, acked)
		require.Len(t, c.Producers, 1, "one producer, kept across leaders")
		require.Zero(t, p.Metric("produce_records_held"))
		require.Zero(t, p.Metric("produce_bytes_held"))
		t.Logf("held at most %.2f MiB of %d MiB; %d batches", peak/(1<<20), holdBytes>>20, len(c.Batches))
	})
}
