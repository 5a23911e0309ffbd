package consume

import (
	"context"
	"sort"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/record"
)

// A feed keeps up to feedBytes of records for readers that are behind. It keeps less when all feeds together reach
// Config.ShareBytes, but not less than minFeedBytes.
const (
	feedBytes    = 4 << 20
	minFeedBytes = 64 << 10
)

// staleAfter is how long a fetch may wait for its readers before new tails avoid its feed, and how long a chunk serves tails that join.
const staleAfter = time.Second

// feed buffers the records of one fetch for its readers, which are tails (the consume streams of clients).
//
// It is never ahead of its fastest reader by more than the chunk that is being read and the next one. So a feed
// whose readers are all slow asks nothing of the node. It never waits for a slower reader, whose next record
// may therefore leave the ring.
//
// Its goroutine, feed.run, ends when the last reader leaves or when fetching ends. relay.Relay's Close waits for it.
type feed struct {
	hub         *hub
	account     *membudget.Account
	minPosition record.Position    // the minimum position in its requests until a record has arrived
	cancel      context.CancelFunc // ends run
	wake        chan struct{}      // capacity 1: signals that the field wanted may have become true

	// The rest is guarded by hub.mu.

	ring            []*chunk                // consecutive, up to next
	next            record.Offset           // the offset that comes next
	bytes           int64                   // the size of the chunks in ring
	readers         int                     // the number of tails that read this feed
	spans           map[trace.Span]struct{} // the spans of the readers that have one
	wanted          bool                    // a reader has the last chunk, or waits for another
	waitingSince    time.Time               // when the fetch began to wait for a reader to want more; zero: not waiting
	changed         wait.Signal             // fired when the readers that have caught up should check again
	err             error                   // why fetching ended; readers get it once they have caught up
	lastMinPosition record.Position         // the minimum position in the request that ended with err
}

// startFeed returns a new feed that begins at t's cursor. mu is held.
func (h *hub) startFeed(t *tail) (*feed, error) {
	account := h.fan.svc.relay.Account(h.key.principal)
	memory := account.Reserve(membudget.Calls)
	if t.started { // a running stream is not refused
		memory.Set(idleFeedBytes)
	} else if err := memory.Require(idleFeedBytes); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(relay.ForPrincipal(context.Background(), h.key.principal))
	g := &feed{hub: h, account: account, minPosition: t.minPosition(), cancel: cancel, wake: make(chan struct{}, 1), next: t.cursor}
	// The cursor, the page and the pace belong to the tail's goroutine, so the fetch gets copies.
	offset, page := t.cursor, t.page
	var pace *burst.Pace
	if h.key.isFast {
		pace = new(*t.pace)
	}
	if !h.fan.svc.relay.Go(func() { defer memory.Release(); g.run(ctx, offset, page, pace) }) {
		memory.Release()
		cancel()
		return nil, relay.ErrStopping
	}
	h.feeds = append(h.feeds, g)
	return g, nil
}

// run fetches records, starting at the given offset, and ends the feed when fetching ends.
func (g *feed) run(ctx context.Context, offset record.Offset, page pageLimit, pace *burst.Pace) {
	defer g.cancel()
	key := g.hub.key
	p := &fetch{feed: g, nextOffset: offset, lastMinPosition: g.minPosition, page: page}
	p.memory = g.account.Reserve(membudget.Streams)
	defer p.memory.Release()
	p.chunks = chunkBuilder{withTimes: key.withTimes, withBatches: key.withBatches, msgs: burst.Builder{Account: g.account, Pace: pace}}
	err := p.run(ctx)
	g.end(err, p.lastMinPosition)
}

// lowest returns the oldest offset in the ring.
func (g *feed) lowest() record.Offset {
	if len(g.ring) == 0 {
		return g.next
	}
	return g.ring[0].first
}

// canServe returns whether t can read from g, which must cover t's cursor. A fetch that waits for its readers does not
// learn that the topic was deleted or the permission withdrawn. So once it has waited for staleAfter, a new tail must
// get its first record from another feed. Nor does any fetch learn that a record in its ring was erased or trimmed.
func (g *feed) canServe(t *tail) bool {
	if t.cursor < g.lowest() || t.cursor > g.next {
		return false
	}
	hasWaitedLong := !g.waitingSince.IsZero() && time.Since(g.waitingSince) >= staleAfter
	if hasWaitedLong && !t.started {
		return false
	}
	return t.cursor == g.next || time.Since(g.ring[g.search(t.cursor)].fetched) < staleAfter
}

// search returns the index of the chunk with the record at cursor, which is in the ring.
func (g *feed) search(cursor record.Offset) int {
	return sort.Search(len(g.ring), func(i int) bool { return g.ring[i].next > cursor })
}

// isAheadOf returns whether a tail that can read both feeds should read g rather than o.
func (g *feed) isAheadOf(o *feed) bool {
	return g.next > o.next || g.next == o.next && g.readers > o.readers
}

// chunkAt returns the chunk with the record at cursor, which is in the ring.
func (g *feed) chunkAt(cursor record.Offset) *chunk {
	i := len(g.ring) - 1
	if g.ring[i].first > cursor {
		i = g.search(cursor)
	} else {
		// Only a reader of the newest chunk asks for more, so the fetch stays one chunk ahead of the fastest (X30).
		g.requestMore()
	}
	return g.ring[i]
}

// requestMore asks the fetch for one more chunk.
func (g *feed) requestMore() {
	if g.wanted {
		return
	}
	g.wanted = true
	wait.Wake(g.wake)
}

// clearRing empties the ring. Readers that have not caught up must then move to another feed.
func (g *feed) clearRing() {
	g.hub.fan.bytes.Add(-g.bytes)
	for _, c := range g.ring {
		c.release()
	}
	g.ring, g.bytes = nil, 0
}

// dropRing is clearRing for the fetch, which does not hold hub.mu.
func (g *feed) dropRing() {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	g.clearRing()
}

// clearIfOverLimit empties the ring of an idle feed if all rings together are above their bound, or memory is short.
func (g *feed) clearIfOverLimit() {
	if fan := g.hub.fan; fan.bytes.Load() > fan.svc.cfg.ShareBytes || g.account.IsShort(membudget.Streams) {
		g.dropRing()
	}
}

// publish gives c to the readers. The ring holds it from then on.
func (g *feed) publish(c *chunk) {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	if g.readers == 0 { // run's context has ended
		c.release()
		return
	}
	g.ring = append(g.ring, c)
	c.fetched = time.Now()
	g.next = c.next
	g.wanted = false
	g.bytes += c.size
	total := g.hub.fan.bytes.Add(c.size)
	limit := g.hub.fan.svc.cfg.ShareBytes
	for len(g.ring) > 2 && g.bytes-g.ring[0].size >= minFeedBytes {
		if g.bytes <= feedBytes && total <= limit {
			break
		}
		old := g.ring[0]
		g.ring[0] = nil
		g.ring = g.ring[1:]
		g.bytes -= old.size
		total = g.hub.fan.bytes.Add(-old.size)
		old.release()
	}
	g.changed.Fire()
}

// isWanted returns whether a reader wants another chunk. If not, the caller waits for g.wake.
func (g *feed) isWanted() bool {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	if g.wanted {
		g.waitingSince = time.Time{}
	} else if g.waitingSince.IsZero() {
		g.waitingSince = time.Now()
	}
	return g.wanted
}

// end stops the feed. Readers that have caught up receive err.
func (g *feed) end(err error, lastMinPosition record.Position) {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	g.err = err
	g.lastMinPosition = lastMinPosition
	// A tail that joined now would get an error from before it began.
	g.hub.remove(g)
	switch status.Code(err) {
	case codes.PermissionDenied, codes.Unauthenticated, codes.NotFound:
		// The principal may no longer see what has been fetched, or the topic is deleted.
		// Readers that are behind start their own fetch, which the node refuses.
		g.clearRing()
	}
	g.changed.Fire()
}
