package produce

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/wire/record"
)

// check requires that q.heap is a heap of exactly the clients that have waiting ops.
func (q *fairQueue) check(t *testing.T, clients []*client) {
	t.Helper()
	n := 0
	for i, c := range q.heap {
		// Plain comparisons, since this runs a million times.
		if parent := q.heap[max(0, i-1)/2]; c.heapIndex != i || c.waiting.n <= 0 || c.startTag < parent.startTag || c.startTag > q.maxTag {
			t.Fatalf("client %d of the heap is %+v; its parent has the tag %d, and the greatest is %d", i, c, parent.startTag, q.maxTag)
		}
		n += c.waiting.n
	}
	require.Equal(t, n, q.n)
	for _, c := range clients {
		if isInHeap := slices.Contains(q.heap, c); isInHeap != (c.waiting.n > 0) {
			t.Fatalf("a client has %d waiting ops; in the heap: %v", c.waiting.n, isInHeap)
		}
	}
}

const maxOpBytes = 3000

// A client is not charged for an op that was served and put back. The client whose turn it was
// has its turn again.
func TestRecalledOpsAreRefunded(t *testing.T) {
	const size, batch = 2000, 5
	var q fairQueue
	ahead, behind := &client{}, &client{}
	serve := func(c *client) *op { return q.serve(c, c.waiting.head.size) }
	for _, c := range []*client{ahead, behind} {
		for range 4 * batch {
			q.pushBack(&op{client: c, size: size})
		}
	}
	for range batch {
		serve(ahead)
	}
	for range 3 {
		var b []*op
		for range batch {
			require.Same(t, behind, q.first(), "the other client is %d ops ahead", batch-len(b))
			b = append(b, serve(behind))
		}
		for _, o := range slices.Backward(b) {
			q.pushFront(o)
		}
		q.check(t, []*client{ahead, behind})
	}
}

// A client's ops leave the queue in order, however ops are added, removed and put back. Two clients that always have
// waiting ops are served equally: their bytes differ by at most one record and one chargeStep for each client.
func TestFairQueue(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		var q fairQueue
		clients := make([]*client, 1+rng.IntN(20))
		model := map[*client][]*op{}
		served := map[*client]int{} // bytes served, by client
		var a, b *client            // two clients that always have waiting ops
		for i := range clients {
			clients[i] = &client{}
		}
		if len(clients) > 2 {
			a, b = clients[0], clients[1]
		}
		push := func(c *client) {
			o := &op{client: c, size: 1 + rng.IntN(maxOpBytes)}
			q.pushBack(o)
			model[c] = append(model[c], o)
		}
		pop := func(c *client) *op {
			o := q.serve(c, c.waiting.head.size)
			if o != model[c][0] {
				t.Fatal("an op has overtaken an older one of its client")
			}
			model[c] = model[c][1:]
			served[c] += o.size
			return o
		}
		for range 500 {
			for _, c := range []*client{a, b} {
				for c != nil && c.waiting.n < 20 {
					push(c)
				}
			}
			switch c := clients[rng.IntN(len(clients))]; rng.IntN(6) {
			case 0, 1:
				for range rng.IntN(5) {
					push(c)
				}
			case 2:
				for range rng.IntN(15) {
					if q.first() == nil {
						break
					}
					pop(q.first())
				}
			case 3: // an op is removed because its caller has left
				if n := c.waiting.n; n > 1 {
					i := rng.IntN(n)
					q.remove(model[c][i])
					model[c] = slices.Delete(slices.Clone(model[c]), i, i+1)
				}
			case 4: // a batch is served and then put back
				var batch []*op
				for range rng.IntN(10) {
					if q.first() == nil {
						break
					}
					batch = append(batch, pop(q.first()))
				}
				for _, o := range slices.Backward(batch) {
					q.pushFront(o)
					model[o.client] = append([]*op{o}, model[o.client]...)
					served[o.client] -= o.size
				}
			case 5: // an op is served out of turn
				if c.waiting.n > 0 && c != a && c != b {
					pop(c)
				}
			}
			q.check(t, clients)
			if a != nil {
				require.InDelta(t, served[a], served[b], 2*(maxOpBytes+chargeStep))
			}
		}
	}
}

// A client that was idle is served before a client that was served meanwhile. Being idle for longer earns it no more
// credit.
func TestFairQueueGivesNoCreditForIdleTime(t *testing.T) {
	var q fairQueue
	flooder, light := &client{}, &client{}
	push := func(c *client, n int) {
		for range n {
			q.pushBack(&op{client: c})
		}
	}
	push(flooder, 1000)
	for range 500 {
		q.serve(q.first(), chargeStep)
	}
	push(light, 100)
	require.Same(t, light, q.first())
	got := map[*client]int{}
	for range 100 {
		got[q.serve(q.first(), chargeStep).client]++
	}
	require.InDelta(t, 50, got[light], 1)
}

// A ProduceStream may outlive its appender. The next appender does not charge it for what the
// first one served, so it shares evenly with the clients that were there first.
func TestFairQueueIgnoresTheChargesOfAnEarlierQueue(t *testing.T) {
	old, other := &client{}, &client{}
	fill := func(q *fairQueue, c *client) {
		for range 100 {
			q.pushBack(&op{client: c})
		}
	}
	var before, q fairQueue
	fill(&before, old)
	for range 100 {
		before.serve(old, 1<<20)
	}
	fill(&q, other)
	fill(&q, old)
	got := map[*client]int{}
	for range 100 {
		got[q.serve(q.first(), chargeStep).client]++
		q.check(t, []*client{old, other})
	}
	require.InDelta(t, 50, got[old], 1)
}

// A batch's buffer is at most about twice as large as its records, whatever their size.
func TestABatchTakesAtMostAboutTwiceItsSize(t *testing.T) {
	for size := 1; size <= 1<<20; size += 1 + size/3 {
		rec := make([]byte, size)
		b := batch{ops: []*op{{rec: rec, buf: mem.SliceBuffer(rec)}}, bytes: record.SizeInBatch(size), count: 1}
		b.assign(b.ops[0], true)
		b.build([16]byte{}, 0)
		require.LessOrEqual(t, cap(b.records[0].ReadOnlyData()), 2*size+opCost, "a batch of %d bytes", size)
		b.free()
	}
}
