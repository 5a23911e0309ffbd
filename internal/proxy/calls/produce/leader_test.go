package produce_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// A leader that dies at any point of a batch's life costs a pause, but no record and no
// duplicate. (../DESIGN.md X10, X11)
func TestLeaderDeath(t *testing.T) {
	for name, tc := range map[string]func(c *forwardtest.Cluster, n *forwardtest.Node){
		"before the batch is sent": func(c *forwardtest.Cluster, n *forwardtest.Node) { n.Kill(); c.Elect("b") },
		"after it was sent, before it was appended": func(c *forwardtest.Cluster, n *forwardtest.Node) {
			n.OnAppend = func(*nodev1.AppendRequest) error { n.Kill(); c.Elect("b"); return forwardtest.ErrCut }
		},
		"after it was appended, before it was acknowledged": func(c *forwardtest.Cluster, n *forwardtest.Node) {
			n.OnAcked = func(*nodev1.AppendRequest) error { n.Kill(); c.Elect("b"); return forwardtest.ErrCut }
		},
		"appended, answered OUTCOME_UNKNOWN": func(c *forwardtest.Cluster, n *forwardtest.Node) {
			n.OnAcked = func(*nodev1.AppendRequest) error { n.Kill(); c.Elect("b"); return apierr.OutcomeUnknown{} }
		},
		"deposed, answered NOT_LEADER without a name": func(c *forwardtest.Cluster, n *forwardtest.Node) {
			n.OnAppend = func(*nodev1.AppendRequest) error { c.Elect("b"); return apierr.NotLeader{Term: 2} }
		},
		"draining": func(c *forwardtest.Cluster, n *forwardtest.Node) {
			n.OnAppend = func(*nodev1.AppendRequest) error { c.Elect("b"); return apierr.Draining{} }
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a", "b")
			c.Lead("a")
			p := forwardtest.NewProxy(t, c, nil)
			_, err := p.Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request("first"))
			require.NoError(t, err)
			n := c.Nodes["a"]
			if strings.HasPrefix(name, "before") {
				tc(c, n)
			} else {
				n.Set(func() { tc(c, n) })
			}
			got := make(chan uint64, 1)
			go func() {
				resp, err := p.Produce(forwardtest.Context(t, 20*time.Second), forwardtest.Request("second"))
				if err == nil {
					got <- resp.Offset
				}
				close(got)
			}()
			require.Eventually(t, func() bool { c.Mu.Lock(); defer c.Mu.Unlock(); return c.Leader == "b" }, 10*time.Second, time.Millisecond)
			c.Publish()
			offset, ok := <-got
			require.True(t, ok)
			require.EqualValues(t, 1, offset)
			require.Equal(t, []string{"first", "second"}, c.Values())
		})
	}
}

// The stream to a leader that stops without closing anything ends as soon as a table names
// another.
func TestFrozenLeader(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.AckTimeout = time.Hour })
	c.Nodes["a"].Freeze()
	got := forwardtest.ProduceAsync(t, p, "x")
	require.Eventually(t, func() bool { return c.Nodes["a"].InFlight() == 1 }, 10*time.Second, time.Millisecond)
	c.Lead("b")
	require.NoError(t, <-got)
	require.Equal(t, []string{"x"}, c.Values())
}

func TestSilentLeaderIsTriedAgain(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.AckTimeout = 50 * time.Millisecond })
	n := c.Nodes["a"]
	n.Freeze()
	got := forwardtest.ProduceAsync(t, p, "x")
	require.Eventually(t, func() bool { _, failed := p.Hints.All(); return len(failed) > 0 }, 10*time.Second, time.Millisecond)
	n.Thaw()
	require.NoError(t, <-got)
	require.Equal(t, []string{"x"}, c.Values())
}

// A node may name a leader of a term that never existed. The proxy forgets that leader as soon as the named
// node names another. Otherwise nothing would ever be appended again.
func TestAFalseLeaderHintIsDropped(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		lies := 1
		c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error {
			lies--
			if lies < 0 {
				return nil
			}
			return apierr.NotLeader{Leader: "b", Term: 99}
		}
		p := forwardtest.NewProxy(t, c, nil)
		begun := time.Now()
		_, err := p.Produce(context.Background(), forwardtest.Request("x"))
		require.NoError(t, err)
		require.Less(t, time.Since(begun), time.Second)
	})
}

// One refusal that names the leader is enough. No new table is needed.
func TestNotLeaderRedirectsWithoutANewTable(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	_, err := p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request("0"))
	require.NoError(t, err)
	c.Elect("b")
	_, err = p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request("1"))
	require.NoError(t, err)
	require.Equal(t, []string{"0", "1"}, c.Values())
	leads, _ := p.Hints.All()
	require.Equal(t, []string{"a→b@b:8400/2"}, leads)
	require.Equal(t, 1, c.Nodes["b"].Streams)
}

// A batch whose client has gone is sent again if another client waits for a batch behind it.
func TestSentBatchOutlivesItsClient(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, nil)
		require.NoError(t, <-forwardtest.ProduceAsync(t, p, "first"))
		c.Nodes["a"].Freeze()
		produceAndLeave(t, p, "gone")
		got := forwardtest.ProduceAsync(t, p, "next")
		synctest.Wait()
		require.Equal(t, []string{"first"}, c.Values())
		c.Lead("b")
		require.NoError(t, <-got)
		require.Equal(t, []string{"first", "gone", "next"}, c.Values())
	})
}

// The proxy drops a batch that no client waits for. That batch may be in the log, so the next batch must not look like
// its duplicate.
func TestTheBatchAfterAnAbandonedOneIsAppended(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, nil)
		c.Nodes["a"].OnAcked = func(*nodev1.AppendRequest) error { c.Lead(""); return forwardtest.ErrCut }
		produceAndLeave(t, p, "gone")
		got := forwardtest.ProduceAsync(t, p, "next")
		c.Lead("b")
		require.NoError(t, <-got)
		require.Equal(t, []string{"gone", "next"}, c.Values())
	})
}

// produceAndLeave produces v and cancels the call once it is blocked. It returns when the proxy has noticed that. It
// needs a bubble.
func produceAndLeave(t *testing.T, p *forwardtest.Proxy, v string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	gone := make(chan error, 1)
	go func() { _, err := p.Produce(ctx, forwardtest.Request(v)); gone <- err }()
	synctest.Wait()
	cancel()
	require.Equal(t, codes.Canceled, status.Code(<-gone))
	synctest.Wait()
}

// After a batch was sent again, UNKNOWN_PRODUCER leaves its outcome unknown. The clients are told so, no record is sent
// again under new sequence numbers, and the producer goes on.
func TestForgottenProducer(t *testing.T) {
	for name, forget := range map[string]func(c *forwardtest.Cluster){
		"unknown producer": func(c *forwardtest.Cluster) { c.Producers = map[string]*forwardtest.Producer{} },
		"sequence gap": func(c *forwardtest.Cluster) {
			for _, p := range c.Producers {
				p.Next, p.Last = 100, nil
			}
		},
		"fenced": func(c *forwardtest.Cluster) {
			for _, p := range c.Producers {
				p.Epoch = 100
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a", "b")
			c.Lead("a")
			p := forwardtest.NewProxy(t, c, nil)
			_, err := p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request("0"))
			require.NoError(t, err)
			cut := make(chan struct{})
			c.Nodes["a"].Set(func() {
				c.Nodes["a"].OnAcked = func(*nodev1.AppendRequest) error { c.Lead(""); close(cut); return forwardtest.ErrCut }
			})
			got := forwardtest.ProduceAsync(t, p, "1")
			<-cut
			c.Mu.Lock()
			forget(c)
			c.Mu.Unlock()
			c.Lead("b")
			forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, <-got)
			resp, err := p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request("2"))
			require.NoError(t, err)
			require.EqualValues(t, 2, resp.Offset)
			require.Equal(t, []string{"0", "1", "2"}, c.Values())
		})
	}
}

// If the leader refuses a batch for its sequence numbers at the first attempt, the batch was not appended. The proxy
// sends it again, and the client does not notice.
func TestForgottenProducerOnAFirstSend(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	for i := range 3 {
		_, err := p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request(strconv.Itoa(i)))
		require.NoError(t, err)
		forgetProducers(c)
	}
	require.Equal(t, []string{"0", "1", "2"}, c.Values())
}
