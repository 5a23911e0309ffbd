package consume_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/balance"
)

// These tests check how each policy spreads reads over the nodes, as a client sees it. The streams have
// different principals, so that none is shared.

// newPolicyCluster returns a cluster with leader a and n records, and a proxy that reads by the named
// policy. It has made the first read, which asks the leader for its position.
func newPolicyCluster(t *testing.T, n int, policy string, followers ...string) (c *forwardtest.Cluster, p *forwardtest.Proxy, publish func(followers ...string)) {
	t.Helper()
	c = forwardtest.NewCluster(t, append([]string{"a"}, followers...)...)
	c.Elect("a")
	c.Fill(n)
	pol, err := balance.ByName(policy)
	require.NoError(t, err)
	publish = func(followers ...string) {
		s := route.Spec{ClusterID: forwardtest.ClusterID, Term: 1, Leader: c.Nodes["a"], Policy: pol, Nodes: map[string]route.Upstream{}}
		for _, id := range c.Order {
			s.Nodes[id] = c.Nodes[id]
			if slices.Contains(followers, id) {
				s.Followers = append(s.Followers, c.Nodes[id])
			}
		}
		c.Holder.Publish(route.New(s))
	}
	publish(followers...)
	p = forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Relay.Principal = func(ctx context.Context) (string, error) {
			if v := metadata.ValueFromIncomingContext(ctx, "test-principal"); len(v) > 0 {
				return v[0], nil
			}
			return "local", nil
		}
		// A node that a test freezes must not count as failed.
		cfg.Consume.AttemptTimeout, cfg.Consume.StallTimeout = time.Minute, time.Minute
	})
	_, err = p.Consume(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	for _, n := range c.Nodes {
		n.Set(func() { n.Fetches = nil })
	}
	return c, p, publish
}

// requestedOffsets returns the offsets that unary calls and streams asked the node for.
func requestedOffsets(n *forwardtest.Node) (unary, streams []uint64) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	for _, f := range n.Fetches {
		if f.HeartbeatMs > 0 {
			streams = append(streams, f.Offset)
		} else {
			unary = append(unary, f.Offset)
		}
	}
	return unary, streams
}

// countReads returns how many reads each node got.
func countReads(c *forwardtest.Cluster) (unary, streams map[string]int) {
	unary, streams = map[string]int{}, map[string]int{}
	for id, n := range c.Nodes {
		u, s := requestedOffsets(n)
		if len(u) > 0 {
			unary[id] = len(u)
		}
		if len(s) > 0 {
			streams[id] = len(s)
		}
	}
	return unary, streams
}

// consume reads the offsets [0, n) with several calls at a time, one for each offset.
func consume(t *testing.T, p *forwardtest.Proxy, n int, md func(i int) []string) {
	t.Helper()
	const clients = 8
	var wg sync.WaitGroup
	for g := range clients {
		wg.Go(func() {
			for i := g; i < n; i += clients {
				var kv []string
				if md != nil {
					kv = md(i)
				}
				if _, err := p.Consume(forwardtest.Context(t, time.Minute, kv...), &logv1.ConsumeRequest{Offset: uint64(i)}); err != nil {
					t.Errorf("offset %d: %v", i, err)
				}
			}
		})
	}
	wg.Wait()
}

// openTails opens n streams that stay open, and waits until each has delivered. Stream i has a
// principal of its own and begins at offset i.
func openTails(t *testing.T, p *forwardtest.Proxy, n int, md func(i int) []string) {
	t.Helper()
	for i := range n {
		kv := []string{"test-principal", "tail-" + strconv.Itoa(i)}
		if md != nil {
			kv = append(kv, md(i)...)
		}
		s, err := p.ConsumeStream(forwardtest.Context(t, time.Minute, kv...), &logv1.ConsumeRequest{Offset: uint64(i)})
		require.NoError(t, err)
		_, err = s.Recv()
		require.NoError(t, err)
	}
}

// requireEven checks that each of the nodes has its share, within a hundredth.
func requireEven(t *testing.T, got map[string]int, nodes ...string) {
	t.Helper()
	sum := 0
	for _, n := range got {
		sum += n
	}
	share := float64(sum) / float64(len(nodes))
	for _, id := range nodes {
		require.InDelta(t, share, got[id], share/100, "%s: %v", id, got)
	}
	require.Len(t, got, len(nodes), "%v", got)
}

func TestRoundRobinIsEvenWithinOnePercent(t *testing.T) {
	suite.Join(t, "heavy")
	for _, followers := range [][]string{{"b", "c"}, {"b", "c", "d"}} {
		t.Run(fmt.Sprint(len(followers)), func(t *testing.T) {
			t.Run("unary", func(t *testing.T) {
				c, p, _ := newPolicyCluster(t, 1200, balance.NameRoundRobin, followers...)
				consume(t, p, 1200, nil)
				unary, streams := countReads(c)
				requireEven(t, unary, followers...)
				require.Empty(t, streams)
			})
			t.Run("streams", func(t *testing.T) {
				c, p, _ := newPolicyCluster(t, 300, balance.NameRoundRobin, followers...)
				openTails(t, p, 300, nil)
				unary, streams := countReads(c)
				requireEven(t, streams, followers...)
				require.Empty(t, unary)
			})
		})
	}
}

// A new routing table does not restart the round robin. A busy cluster has several new tables a second.
func TestRoundRobinSpreadsOverNewTables(t *testing.T) {
	c, p, publish := newPolicyCluster(t, 300, balance.NameRoundRobin, "b", "c", "d")
	for i := range 300 {
		publish("b", "c", "d")
		_, err := p.Consume(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{Offset: uint64(i)})
		require.NoError(t, err)
	}
	unary, _ := countReads(c)
	requireEven(t, unary, "b", "c", "d")
}

// nodesByOffset returns for each offset the node that was asked for it. It checks that each was asked
// for once.
func nodesByOffset(t *testing.T, c *forwardtest.Cluster, streams bool) map[uint64]string {
	t.Helper()
	at := map[uint64]string{}
	for id, n := range c.Nodes {
		offsets, s := requestedOffsets(n)
		if streams {
			offsets = s
		}
		for _, off := range offsets {
			require.Empty(t, at[off], "offset %d was asked for twice", off)
			at[off] = id
		}
		n.Set(func() { n.Fetches = nil })
	}
	return at
}

// When a follower leaves, only the keys that it served move. Unary reads and streams with the
// same key go to the same node.
func TestConsistentHashKeepsAKeyAtItsNode(t *testing.T) {
	const n = 900
	c, p, publish := newPolicyCluster(t, n, balance.NameConsistentHash, "b", "c", "d")
	key := func(i int) []string { return []string{"logd-routing-key", "customer " + strconv.Itoa(i)} }
	consume(t, p, n, key)
	before := nodesByOffset(t, c, false)
	require.Len(t, before, n)
	consume(t, p, n, key)
	require.Equal(t, before, nodesByOffset(t, c, false))

	const few = 60 // streams, which stay open
	openTails(t, p, few, key)
	for off, id := range nodesByOffset(t, c, true) {
		require.Equal(t, before[off], id, "the stream with key %d", off)
	}

	publish("b", "c")
	consume(t, p, n, key)
	after := nodesByOffset(t, c, false)
	moved := 0
	for off, id := range before {
		if id == "d" {
			moved++
			require.NotEqual(t, "d", after[off])
		} else {
			require.Equal(t, id, after[off], "key %d", off)
		}
	}
	require.InDelta(t, 1./3, float64(moved)/n, 0.05)
	publish("b", "c", "d")
	consume(t, p, n, key)
	require.Equal(t, before, nodesByOffset(t, c, false), "the keys return to node d")
}

func TestConsistentHashUsesRoundRobinWithoutAKey(t *testing.T) {
	c, p, _ := newPolicyCluster(t, 600, balance.NameConsistentHash, "b", "c", "d")
	consume(t, p, 600, func(i int) []string { // an empty key counts as no key
		if i%2 == 0 {
			return nil
		}
		return []string{"logd-routing-key", ""}
	})
	unary, _ := countReads(c)
	requireEven(t, unary, "b", "c", "d")
}

func TestLeaderPolicyReadsFromTheLeader(t *testing.T) {
	c, p, _ := newPolicyCluster(t, 30, balance.NameLeader, "b", "c")
	consume(t, p, 30, nil)
	openTails(t, p, 30, nil)
	unary, streams := countReads(c)
	require.Equal(t, map[string]int{"a": 30}, unary)
	require.Equal(t, map[string]int{"a": 30}, streams)
}

// A follower that does not respond to its calls gets no more of them.
func TestLeastRequestAvoidsAFollowerThatHangs(t *testing.T) {
	c, p, _ := newPolicyCluster(t, 100, balance.NameLeastRequest, "b", "c")
	c.Nodes["b"].Freeze()
	c.Nodes["c"].Freeze()
	var wg sync.WaitGroup
	held := func() (n int) { return int(c.Nodes["b"].InFlight() + c.Nodes["c"].InFlight()) }
	for k := range 6 { // each follower gets three calls, since the one with fewer open calls is chosen
		wg.Go(func() {
			_, err := p.Consume(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{})
			if err != nil {
				t.Error(err)
			}
		})
		waitUntil(t, func() bool { return held() == k+1 })
	}
	require.EqualValues(t, 3, c.Nodes["b"].InFlight())
	c.Nodes["c"].Thaw()
	waitUntil(t, func() bool { return c.Nodes["c"].InFlight() == 0 })
	consume(t, p, 2, nil) // node c has at most two open calls, fewer than node b
	for i := range 50 {
		_, err := p.Consume(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{Offset: uint64(i)})
		require.NoError(t, err)
	}
	require.EqualValues(t, 3, c.Nodes["b"].InFlight())
	c.Nodes["b"].Thaw()
	wg.Wait()
	unary, _ := countReads(c)
	require.Equal(t, map[string]int{"b": 3, "c": 3 + 2 + 50}, unary)
}

// A stream is one open call for as long as it lives, so streams are spread evenly. A follower
// that has just come back has none. It gets the next streams, and most of the unary reads until
// it has as many streams as the others.
func TestLeastRequestCountsStreamsAsOpenCalls(t *testing.T) {
	// In virtual time no message arrives while node c is out of the routing table, so its streams do not move.
	testutil.Bubble(t, func(t *testing.T) {
		c, p, _ := newPolicyCluster(t, 100, balance.NameLeastRequest, "b", "c")
		openTails(t, p, 40, nil)
		_, streams := countReads(c)
		require.Equal(t, map[string]int{"b": 20, "c": 20}, streams, "each stream goes to the follower with fewer streams")

		synctest.Wait() // every stream has read all records
		refuser := c.Nodes["c"]
		refuser.Set(func() { refuser.OnFetch = func(*nodev1.FetchRequest) error { return apierr.Draining{} } })
		var open []context.CancelFunc
		for i := range 10 {
			ctx, cancel := context.WithCancel(forwardtest.Context(t, time.Minute, "test-principal", "more-"+strconv.Itoa(i)))
			open = append(open, cancel)
			s, err := p.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: 50})
			require.NoError(t, err)
			_, err = s.Recv()
			require.NoError(t, err)
		}
		refuser.Set(func() { refuser.OnFetch = nil })
		consume(t, p, 40, nil) // at most eight at a time
		unary, _ := countReads(c)
		require.Equal(t, map[string]int{"c": 40}, unary, "node b has ten more streams, so it gets no unary read")

		for _, end := range open {
			end()
		}
		time.Sleep(time.Second)
		synctest.Wait()
		require.EqualValues(t, 20, c.Nodes["b"].InFlight())
		for i := range 200 {
			_, err := p.Consume(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{Offset: uint64(i % 100)})
			require.NoError(t, err)
		}
		unary, _ = countReads(c)
		require.InDelta(t, 100, unary["b"], 50, "%v", unary) // seven standard deviations of a fair coin
	})
}

// waitUntil polls for a condition that no channel signals.
func waitUntil(t *testing.T, ok func() bool) {
	t.Helper()
	require.Eventually(t, ok, time.Minute, time.Millisecond)
}

// The data path reports a hanging node to package control, even if the clients' deadlines are shorter than the proxy's
// own timeout. It does not report a node if the deadlines gave the node no time to respond.
func TestANodeThatMissesDeadlinesIsReported(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, p, _ := newPolicyCluster(t, 10, balance.NameRoundRobin, "b")
		c.Nodes["b"].Freeze()
		defer c.Nodes["b"].Thaw()
		for _, timeout := range []time.Duration{time.Millisecond, 20 * time.Millisecond} {
			_, err := p.Consume(forwardtest.Context(t, timeout), &logv1.ConsumeRequest{})
			require.Error(t, err)
		}
		ctx, cancel := context.WithCancel(forwardtest.Context(t, time.Minute))
		time.AfterFunc(400*time.Millisecond, cancel)
		_, err := p.Consume(ctx, &logv1.ConsumeRequest{})
		require.Error(t, err)
		waitUntil(t, func() bool { return c.Nodes["b"].InFlight() == 0 })
		_, failed := p.Hints.All()
		require.Empty(t, failed, "short deadlines and a cancellation do not count as node failures")

		_, err = p.Consume(forwardtest.Context(t, time.Second), &logv1.ConsumeRequest{})
		require.Error(t, err)
		waitUntil(t, func() bool { _, failed := p.Hints.All(); return len(failed) == 1 && failed[0] == "b" })
	})
}

// After failures, only a response counts in favour of a node. A call that its client abandoned does not count, and
// neither does another failure.
func TestOnlyAResponseCountsInFavourOfANode(t *testing.T) {
	cut := func(*nodev1.FetchRequest) error { return forwardtest.ErrCut }
	for name, tc := range map[string]struct {
		onFetch           func(*nodev1.FetchRequest) error
		frozen            bool
		offset            uint64
		timeout           time.Duration
		responses, failed int // the number of failures is a minimum
	}{
		"a record":                      {timeout: time.Minute, responses: 1},
		"the end of the log":            {offset: 5, timeout: time.Minute, responses: 1},
		"a refusal":                     {onFetch: func(*nodev1.FetchRequest) error { return status.Error(codes.PermissionDenied, "no") }, timeout: time.Minute, responses: 1},
		"a broken connection":           {onFetch: cut, timeout: 100 * time.Millisecond, failed: 1},
		"no answer":                     {frozen: true, timeout: 900 * time.Millisecond, failed: 1},
		"no answer, short deadline":     {frozen: true, timeout: 200 * time.Millisecond},
		"no answer, the client cancels": {frozen: true, timeout: -1},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := forwardtest.NewCluster(t, "a")
				c.Lead("a")
				c.Fill(5)
				p := forwardtest.NewProxy(t, c, nil)
				defer p.Stop()
				ctx, cancel := context.WithTimeout(context.Background(), max(tc.timeout, 0)+time.Hour)
				defer cancel()
				// The session of the proxy learns where the log ends.
				_, err := p.Consume(ctx, &logv1.ConsumeRequest{Offset: 0})
				require.NoError(t, err)
				a := c.Nodes["a"]
				before := a.Answers.Load()
				a.Set(func() { a.OnFetch = tc.onFetch })
				if tc.frozen {
					a.Freeze()
				}
				if tc.timeout > 0 {
					ctx, cancel = context.WithTimeout(context.Background(), tc.timeout)
					defer cancel()
				} else {
					time.AfterFunc(500*time.Millisecond, cancel)
				}
				_, _ = p.Consume(ctx, &logv1.ConsumeRequest{Offset: tc.offset})
				synctest.Wait()
				require.EqualValues(t, tc.responses, a.Answers.Load()-before)
				_, failed := p.Hints.All()
				if tc.failed == 0 {
					require.Empty(t, failed)
				} else {
					require.GreaterOrEqual(t, len(failed), tc.failed)
				}
				a.Thaw()
			})
		})
	}
}
