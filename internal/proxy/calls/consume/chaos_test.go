package consume_test

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Consumers tail across kills, silence and lag while records are appended.
func TestTailThroughNodeFailures(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ids := []string{"a", "b", "c"}
		c := forwardtest.NewCluster(t, ids...)
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = 350 * time.Millisecond })
		const total = 6000
		var wg sync.WaitGroup
		reached := make(chan int, total)
		for i := range 10 {
			wg.Go(func() {
				s, err := p.ConsumeStream(forwardtest.Context(t, 60*time.Second), &logv1.ConsumeRequest{})
				if err != nil {
					t.Error(err)
					return
				}
				for n := range total {
					resp, err := s.Recv()
					if err != nil || resp.Record.Offset != uint64(n) || string(resp.Record.Value) != "v"+strconv.Itoa(n) {
						t.Errorf("consumer %d at %d: %v %v", i, n, resp, err)
						return
					}
					if i == 0 {
						reached <- n
					}
				}
			})
		}
		rng := rand.New(rand.NewPCG(7, 7))
		for at := 0; at < total; at += 300 {
			c.Fill(300)
			n := c.Nodes[ids[rng.IntN(3)]]
			switch rng.IntN(3) {
			case 0:
				n.Kill()
			case 1:
				n.Freeze()
			case 2:
				n.Set(func() { n.Lag = 200 })
			}
			for got := range reached {
				if got >= at+50 {
					break
				}
			}
			n.Thaw()
			n.Revive()
			n.Set(func() { n.Lag = 0 })
		}
		wg.Wait()
		require.Greater(t, p.Metric("stream_resumes_total"), 0.0)
	})
}
