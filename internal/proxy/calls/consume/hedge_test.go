package consume_test

import (
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/hedge"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// speedHints records what reads report.
type speedHints struct {
	overdue atomic.Int64

	mu     sync.Mutex
	outrun map[string]record.Position // the latest position needed, by node
}

func (h *speedHints) Overdue() { h.overdue.Add(1) }

func (h *speedHints) Outrun(id string, needed record.Position) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.outrun[id] = needed
}

// hedgeRig is a proxy that hedges, with the leader a and the followers b and c. The log has ten records.
type hedgeRig struct {
	*forwardtest.Proxy
	t       *testing.T
	cluster *forwardtest.Cluster
	a, b, c *forwardtest.Node
	speed   *speedHints
}

func withHedges(t *testing.T, name string, test func(*testing.T, *hedgeRig), edits ...func(*forward.Config)) {
	forwardtest.Run(t, name, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(10)
		r := &hedgeRig{t: t, cluster: c, a: c.Nodes["a"], b: c.Nodes["b"], c: c.Nodes["c"], speed: &speedHints{outrun: map[string]record.Position{}}}
		r.Proxy = forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
			cfg.Consume.Speed = r.speed
			for _, edit := range edits {
				edit(cfg)
			}
		})
		r.mustRead(2) // the session learns its position from the leader
		test(t, r)
	})
}

// read reads an offset with a deadline of 200 ms, and returns how long that took.
func (r *hedgeRig) read(offset int) (time.Duration, error) {
	began := time.Now()
	resp, err := r.Consume(forwardtest.Context(r.t, 200*time.Millisecond), &logv1.ConsumeRequest{Offset: uint64(offset)})
	if err == nil {
		assert.Equal(r.t, "v"+strconv.Itoa(offset), string(resp.GetRecord().GetValue()))
	}
	return time.Since(began), err
}

// mustRead reads n times, and returns the longest duration.
func (r *hedgeRig) mustRead(n int) (longest time.Duration) {
	for i := range n {
		took, err := r.read(i % 10)
		assert.NoError(r.t, err)
		longest = max(longest, took)
	}
	return longest
}

func slowDown(d time.Duration, nodes ...*forwardtest.Node) {
	for _, n := range nodes {
		n.Set(func() { n.OnFetch = func(*nodev1.FetchRequest) error { time.Sleep(d); return nil } })
	}
}

func fetchesAt(nodes ...*forwardtest.Node) (sum int) {
	for _, n := range nodes {
		n.Set(func() { sum += len(n.Fetches) })
	}
	return sum
}

func TestHedgesHideAFrozenFollower(t *testing.T) {
	withHedges(t, "one client, for longer than the budget would last", func(t *testing.T, r *hedgeRig) {
		atLeader := fetchesAt(r.a)
		r.b.Freeze()
		require.Equal(t, hedge.MinDelay, r.mustRead(1000))
		require.EqualValues(t, 500, r.Metric("hedges_total"), "a hedge takes no turn of the round robin")
		require.EqualValues(t, 500, r.Metric("hedges_won_total"))
		require.Equal(t, atLeader, fetchesAt(r.a))
		require.Equal(t, map[string]record.Position{"b": 0}, r.speed.outrun)
		require.Zero(t, r.b.InFlight(), "the first attempts are cancelled")
	})
	withHedges(t, "more reads at once than the budget has tokens", func(_ *testing.T, r *hedgeRig) {
		slowDown(time.Millisecond, r.c)
		r.b.Freeze()
		var clients sync.WaitGroup
		for range 500 {
			clients.Go(func() { r.mustRead(1) })
		}
		clients.Wait()
	})
	withHedges(t, "the leader stands in for a missing second follower, within the budget", func(t *testing.T, r *hedgeRig) {
		r.cluster.Order = []string{"a", "b"}
		r.cluster.Publish()
		slowDown(100*time.Millisecond, r.b)
		r.mustRead(200)
		require.InDelta(t, 120, r.Metric("hedges_total"), 20)
		require.Empty(t, r.speed.outrun)
		time.Sleep(time.Second) // the node's last handlers end
	})
	budget := membudget.New(1<<20, nil)
	withHedges(t, "small records need no memory for a hedge", func(t *testing.T, r *hedgeRig) {
		r.b.Freeze()
		require.Equal(t, hedge.MinDelay, r.mustRead(10))
	}, forwardtest.WithBudget(budget))
}

func TestHedgesAddLittleLoad(t *testing.T) {
	withHedges(t, "healthy followers share the reads evenly, without a hedge", func(t *testing.T, r *hedgeRig) {
		slowDown(time.Millisecond, r.b, r.c)
		r.mustRead(400)
		require.Equal(t, fetchesAt(r.b), fetchesAt(r.c))
		require.Zero(t, r.Metric("hedges_total"))
	})
	withHedges(t, "the delay adapts to a distant cluster", func(t *testing.T, r *hedgeRig) {
		slowDown(40*time.Millisecond, r.b, r.c)
		r.mustRead(100)
		before := r.Metric("hedges_total")
		r.mustRead(1000)
		require.LessOrEqual(t, r.Metric("hedges_total")-before, 10.0)
		time.Sleep(time.Second)
	})
	withHedges(t, "an overloaded cluster gets only the budget", func(t *testing.T, r *hedgeRig) {
		slowDown(150*time.Millisecond, r.b, r.c) // every read is overdue for its deadline
		var clients sync.WaitGroup
		for range 100 {
			clients.Go(func() { r.mustRead(20) })
		}
		clients.Wait()
		require.LessOrEqual(t, r.Metric("hedges_total"), 100+2000*0.01+3, "the savings, one in 100 reads, and one a second")
		require.Zero(t, r.Metric("hedges_won_total"))
		require.Empty(t, r.speed.outrun)
		time.Sleep(time.Second)
	})
	withHedges(t, "a client that polls the end of the log causes none", func(t *testing.T, r *hedgeRig) {
		for range 20 {
			_, err := r.read(10)
			forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
		}
		require.Zero(t, r.Metric("hedges_total"))
	})
}

func TestAHedgeKeepsTheRulesOfReads(t *testing.T) {
	withHedges(t, "it carries the session's position (X28)", func(t *testing.T, r *hedgeRig) {
		r.b.Freeze()
		r.c.Set(func() { r.c.Lag = 5 })
		atLeader := fetchesAt(r.a)
		r.mustRead(4) // c has these records, but not all that the session has seen
		require.Equal(t, atLeader+4, fetchesAt(r.a))
	})
	withHedges(t, "only the leader says where the log ends (X29)", func(t *testing.T, r *hedgeRig) {
		r.b.Freeze()
		r.cluster.Fill(5)
		r.c.Set(func() { r.c.Lag = 5 })
		for range 2 {
			_, err := r.read(15)
			forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
		}
		for range 2 {
			_, err := r.read(12)
			require.NoError(t, err)
		}
	})
	withHedges(t, "it stays in the proxy's zone if it can, and leaves it if it must", func(t *testing.T, r *hedgeRig) {
		r.cluster.Local = "b"
		r.cluster.Publish()
		elsewhere := fetchesAt(r.c)
		r.mustRead(10)
		require.Equal(t, elsewhere, fetchesAt(r.c))
		r.b.Freeze()
		r.mustRead(10)
		require.Equal(t, elsewhere+10, fetchesAt(r.c))
	})
	withHedges(t, "its refusal does not replace a slower response", func(t *testing.T, r *hedgeRig) {
		r.cluster.Local = "b"
		r.cluster.Publish()
		slowDown(50*time.Millisecond, r.b)
		r.c.Set(func() {
			r.c.OnFetch = func(*nodev1.FetchRequest) error {
				return apierr.Overloaded{Why: "too many calls", Limit: "request_rate"}
			}
		})
		require.Equal(t, 50*time.Millisecond, r.mustRead(3))
		require.EqualValues(t, 3, r.Metric("hedges_total"))
	})
	withHedges(t, "a frozen follower cannot hold up both readers", func(t *testing.T, r *hedgeRig) {
		r.cluster.Local = "b"
		r.cluster.Publish()
		r.c.Freeze()
		r.b.Set(func() {
			r.b.OnFetch = func(*nodev1.FetchRequest) error { time.Sleep(30 * time.Millisecond); return apierr.Draining{} }
		})
		require.Equal(t, 30*time.Millisecond, r.mustRead(3))
	})
	withHedges(t, "a wait for the position is reported with that position", func(t *testing.T, r *hedgeRig) {
		r.b.Set(func() {
			r.b.OnFetch = func(req *nodev1.FetchRequest) error {
				time.Sleep(time.Duration(req.GetWaitMs()) * time.Millisecond)
				return apierr.Behind{Visible: 5}
			}
		})
		require.Equal(t, hedge.MinDelay, r.mustRead(4))
		require.Equal(t, map[string]record.Position{"b": 10}, r.speed.outrun)
		time.Sleep(time.Second)
	})
}

func TestAStreamLeavesAnAvoidedFollowerAtOnce(t *testing.T) {
	withHedges(t, "while that sends nothing", func(t *testing.T, r *hedgeRig) {
		r.cluster.Local = "b"
		r.cluster.Publish()
		r.b.Freeze()
		stream, err := r.ConsumeStream(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		time.Sleep(20 * time.Millisecond)
		require.EqualValues(t, 1, r.speed.overdue.Load())

		began := time.Now()
		r.cluster.Order = []string{"a", "c"}
		r.cluster.Publish()
		forwardtest.Expect(t, stream, 0, 10)
		require.Zero(t, time.Since(began))
	})
}

func TestAKafkaFetchLeavesAnAvoidedFollowerAtOnce(t *testing.T) {
	withHedges(t, "and waits only the rest of its time elsewhere", func(t *testing.T, r *hedgeRig) {
		var running sync.WaitGroup
		defer running.Wait()
		servedBy := "b"
		running.Go(func() {
			_, err := r.Forwarder.Reads.FetchScattered(t.Context(), "local", &nodev1.FetchPartitionsRequest{WaitMs: 2000}, &servedBy)
			assert.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
			assert.Equal(t, "c", servedBy)
		})
		var req nodev1.FetchPartitionsRequest
		r.b.Next(&req)
		time.Sleep(500 * time.Millisecond)
		require.Zero(t, r.speed.overdue.Load(), "a long poll is not overdue while it may wait")

		r.cluster.Order = []string{"a", "c"}
		r.cluster.Publish()
		r.c.Next(&req).End(apierr.Invalid{Field: "partitions", Why: "ends the test"})
		require.EqualValues(t, 1500, req.GetWaitMs())
		_, failed := r.Hints.All()
		require.Empty(t, failed)
	})
}
