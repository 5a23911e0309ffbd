package consume_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/apierr"
)

// principalFromMetadata takes the principal from metadata, so that some streams share a fetch and others do
// not.
func principalFromMetadata(cfg *forward.Config) {
	cfg.Relay.Principal = forwardtest.PrincipalFromMetadata
}

// Streams that share a fetch and streams that do not move a thousand times, for every reason
// there is. There is no gap, no duplicate and no error, and no move takes longer than the stall
// timeout and a retry. (../DESIGN.md X27; P8) In virtual time.
func TestThousandMoves(t *testing.T) {
	suite.Join(t, "heavy")
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	testutil.Bubble(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(seed, 1))
		ids := []string{"a", "b", "c", "d"}
		c := forwardtest.NewCluster(t, ids...)
		c.Lead("a")
		c.Fill(10)
		p := forwardtest.NewProxy(t, c, principalFromMetadata)
		defer p.Stop()
		var streams []stream
		for i := range 10 { // four share a fetch, two another, four have their own
			principal := []string{"x", "x", "x", "x", "y", "y", "1", "2", "3", "4"}[i]
			s := tailFrom(t, p, forwardtest.Context(t, 24*time.Hour, "test-principal", principal), uint64(i))
			forwardtest.Expect(t, s, i, 10-i)
			streams = append(streams, s)
		}
		p.AwaitMetric(t, "tail_fetches", 6)
		at, kinds := 10, map[string]int{}
		grow := func(n int) {
			c.Fill(n)
			for _, s := range streams {
				forwardtest.Expect(t, s, at, n)
			}
			at += n
		}
		leader := "a"
		for p.Metric("stream_resumes_total") < 1000 {
			var busy []*forwardtest.Node
			for _, id := range ids {
				if c.Nodes[id].InFlight() > 0 {
					busy = append(busy, c.Nodes[id])
				}
			}
			n := busy[rng.IntN(len(busy))]
			moves := map[string]func(){
				"killed":     n.Kill,
				"stopped":    n.Freeze,
				"silent":     func() { n.Set(func() { n.NoHeartbeat = true }); time.Sleep(defaultStallTimeout + time.Second) },
				"closed":     func() { n.EndTails(nil) },
				"draining":   func() { n.EndTails(apierr.Draining{}) },
				"overloaded": func() { n.EndTails(apierr.Overloaded{}) },
				"damaged":    func() { n.EndTails(status.Error(codes.DataLoss, "")) },
				"aged":       func() { n.EndTails(status.Error(codes.Unavailable, "the connection is closing")) },
				"behind": func() {
					n.Set(func() { n.Lag = 100 })
					n.EndTails(nil)
				},
				"leader changes": func() {
					leader = ids[rng.IntN(len(ids))]
					c.Lead(leader)
					n.Kill()
				},
			}
			names := []string{"killed", "stopped", "silent", "closed", "draining", "overloaded", "damaged", "aged", "behind", "leader changes"}
			name := names[rng.IntN(len(names))]
			before := p.Metric("stream_resumes_total")
			began := time.Now()
			moves[name]()
			grow(1 + rng.IntN(9))
			if name != "silent" {
				require.LessOrEqual(t, time.Since(began), defaultStallTimeout+50*time.Millisecond, name)
			}
			kinds[name] += int(p.Metric("stream_resumes_total") - before)
			n.Thaw()
			n.Revive()
			n.Set(func() { n.NoHeartbeat, n.Lag = false, 0 })
		}
		require.Zero(t, p.Metric("stream_resume_failed_total"))
		t.Logf("%d records, moves: %v", at, kinds)
		for _, name := range []string{"killed", "stopped", "silent", "closed", "draining", "overloaded", "damaged", "aged", "behind", "leader changes"} {
			require.Positive(t, kinds[name], name)
		}
	})
}

// defaultStallTimeout is the default of Config.StallTimeout.
const defaultStallTimeout = time.Second

// A fetch leaves a silent node a second after the node's last message. It stays with a node that only sends heartbeats.
// The test runs in virtual time, so the times are exact.
func TestFetchLeavesASilentNodeWithinASecond(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(5)
		p := forwardtest.NewProxy(t, c, nil)
		defer p.Stop()
		s := tailFrom(t, p, forwardtest.Context(t, time.Hour), 0)
		forwardtest.Expect(t, s, 0, 5)
		time.Sleep(10 * time.Minute) // no records arrive, but the node is alive
		require.Zero(t, p.Metric("stream_stalls_total"))
		asked, _ := countFetches(c)
		require.Equal(t, 1, asked)
		require.EqualValues(t, 1, servingNode(c).Answers.Load(), "records count as an answer, heartbeats do not")
		for _, n := range c.Nodes {
			if n.InFlight() > 0 {
				n.Freeze()
			}
		}
		frozen := time.Now()
		c.Fill(5)
		forwardtest.Expect(t, s, 5, 5)
		require.LessOrEqual(t, time.Since(frozen), time.Second)
		require.EqualValues(t, 1, p.Metric("stream_stalls_total"))
		for _, n := range c.Nodes {
			n.Thaw()
		}
	})
}

// A node that is cut off from the cluster, but not from the proxy, goes on sending heartbeats. Once it is out of the
// routing table, its streams move to another node at the next heartbeat. If there is no other node, they stay. The test
// runs in virtual time, so the times are exact.
func TestFetchLeavesANodeThatIsOutOfTheTable(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(5)
		p := forwardtest.NewProxy(t, c, nil)
		defer p.Stop()
		s := tailFrom(t, p, forwardtest.Context(t, time.Hour), 0)
		forwardtest.Expect(t, s, 0, 5)
		source := servingNode(c)
		publishWithout := func(ids ...string) {
			order := c.Order
			c.Order = slices.DeleteFunc(slices.Clone(order), func(id string) bool { return slices.Contains(ids, id) })
			c.Publish()
			c.Order = order
		}
		// Its streams stay as long as no other node is in the table.
		publishWithout("a", "b", "c")
		c.Fill(5)
		forwardtest.Expect(t, s, 5, 5)
		require.Same(t, source, servingNode(c))
		require.Zero(t, p.Metric("stream_resumes_total"))
		c.Publish()

		source.Set(func() { source.Lag = 1000 })
		c.Fill(1000)
		publishWithout(source.ID())
		began := time.Now()
		forwardtest.Expect(t, s, 10, 1000)
		require.LessOrEqual(t, time.Since(began), 250*time.Millisecond)
		require.NotSame(t, source, servingNode(c))
		require.EqualValues(t, 1, p.Metric("stream_resumes_total"))
		_, failed := p.Hints.All()
		require.Empty(t, failed, "the node is not reported as failed")
	})
}

// Headers come at once: before there is a record, before a node responds, and before there is a
// node.
func TestIdleTailHasHeaders(t *testing.T) {
	for name, prepare := range map[string]func(c *forwardtest.Cluster){
		"nothing to read": func(c *forwardtest.Cluster) { c.Lead("a") },
		"no node answers": func(c *forwardtest.Cluster) {
			c.Lead("a")
			for _, n := range c.Nodes {
				n.Freeze()
			}
		},
		"no node leads": func(*forwardtest.Cluster) {},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := forwardtest.NewCluster(t, "a", "b")
				prepare(c)
				if c.Leader == "" {
					c.Order = nil
					c.Publish()
				}
				p := forwardtest.NewProxy(t, c, nil)
				defer p.Stop()
				began := time.Now()
				s := tailFrom(t, p, forwardtest.Context(t, time.Minute), 0)
				require.Zero(t, time.Since(began))
				for _, n := range c.Nodes {
					n.Thaw()
				}
				c.Order = []string{"a", "b"}
				c.Lead("a")
				c.Fill(3)
				forwardtest.Expect(t, s, 0, 3)
			})
		})
	}
}
