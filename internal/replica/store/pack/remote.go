package pack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
)

const (
	rangeBytes = 1 << 20
	// A reader that goes through a pack in order gets ranges fetched ahead: one for each streakBytes that it has read
	// without a jump, and at most maxAhead.
	streakBytes = 128 << 10
	maxAhead    = 8
	// rangeTimeout is the longest that a range may take. A failure is remembered for failurePause.
	rangeTimeout = 20 * time.Second
	failurePause = time.Second
	// After a request has failed slowly, as by a timeout, reads that need the bucket fail at once for outageMemory, or
	// until a request succeeds.
	outageMemory = 30 * time.Second
	// pickUpTime is how long the ranges of a read stay in the cache at least once all have arrived, unless they are read
	// sooner. With many readers, each would otherwise push out the others' ranges before they are read.
	pickUpTime = 250 * time.Millisecond
)

// ranges reads objects through a cache of aligned ranges. Those in flight count towards its size.
type ranges struct {
	store  bucket.Store
	slots  int
	ctx    context.Context //nolint:containedctx // ends with close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	hasNoTimeout bool // rangeTimeout does not apply

	mu          sync.Mutex
	cached      simplelru.LRUCache[frameID, *cachedRange] // guarded by mu
	streaks     simplelru.LRUCache[frameID, int64]        // how many consecutive bytes were read up to there; guarded by mu
	unread      int                                       // how many ranges were fetched ahead, and not yet used; guarded by mu
	lastSlow    *cachedRange                              // the last request, if it failed slowly; guarded by mu
	inFlight    int                                       // guarded by mu
	silentSince time.Time                                 // since when requests are in flight, and none has ended; guarded by mu
	freed       wait.Signal                               // fired when a range may be evicted; guarded by mu
}

type cachedRange struct {
	done     chan struct{} // closed when the next three are set
	data     []byte
	err      error
	endedAt  time.Time
	isUnread bool // guarded by ranges.mu
	mayGo    bool // see pickUpTime; guarded by ranges.mu
	keepers  int  // the calls of keep whose time has not passed; guarded by ranges.mu
}

func newRanges(store bucket.Store, cacheBytes int64) *ranges {
	r := &ranges{store: store, slots: int(max(cacheBytes/rangeBytes, 4))}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.cached, _ = simplelru.NewLRU(math.MaxInt, func(_ frameID, c *cachedRange) { r.markRead(c) }) // only a size of 0 fails
	r.streaks, _ = simplelru.NewLRU[frameID, int64](256, nil)
	return r
}

func (r *ranges) markRead(c *cachedRange) {
	if c.isUnread {
		c.isUnread = false
		r.unread--
	}
}

// release lets a finished range be evicted. mu is held.
func (r *ranges) release(c *cachedRange) {
	if !c.mayGo {
		c.mayGo = true
		r.freed.Fire()
	}
}

// read fills buf from a byte offset of f on. Its error is a *BucketError.
func (r *ranges) read(buf []byte, f manifest.File, at int64, mayWait bool) error {
	parts, err := r.request(f, at, at+int64(len(buf)))
	for err != nil {
		if !mayWait || err.Cause != nil {
			return err
		}
		<-err.Done
		parts, err = r.request(f, at, at+int64(len(buf)))
	}
	for _, c := range parts {
		buf = buf[copy(buf, c.data[at%rangeBytes:]):]
		at = 0
	}
	return nil
}

// request returns the ranges with the bytes [from, to), if all have arrived. Otherwise it requests the missing ones,
// either all or none. If readers could each take some of the slots that they need, they could fill the cache and wait
// for each other.
func (r *ranges) request(f manifest.File, from, to int64) (parts []*cachedRange, _ *BucketError) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// close cancels under mu, so no request starts after it has begun to wait.
	if err := r.ctx.Err(); err != nil {
		return nil, &BucketError{Cause: err}
	}
	first := from - from%rangeBytes
	missing := 0
	for at := first; at < to; at += rangeBytes {
		c := r.find(f, at)
		parts = append(parts, c)
		if c == nil {
			missing++
		}
	}
	if missing > 0 {
		// A frame that is larger than the cache may exceed it, or it could never be read.
		fits := r.shrinkTo(max(r.slots, len(parts))-missing, parts)
		if !fits {
			return nil, r.pending(r.freed.Next())
		}
	}
	for i := range parts {
		if parts[i] == nil {
			parts[i] = r.start(f, first+int64(i)*rangeBytes)
		}
		r.markRead(parts[i])
	}
	if missing > 0 {
		r.keep(parts...)
	}
	for _, c := range parts {
		if !wait.IsClosed(c.done) {
			return nil, r.pending(c.done)
		}
		if c.err != nil {
			return nil, &BucketError{Cause: c.err}
		}
	}
	for _, c := range parts {
		r.release(c)
	}
	return parts, nil
}

// pending returns the error for a reader that would have to wait. mu is held.
func (r *ranges) pending(done <-chan struct{}) *BucketError {
	e := &BucketError{Done: done, url: r.store.URL()}
	if r.inFlight > 0 {
		e.Silence = time.Since(r.silentSince)
	}
	// During an outage, each reader would otherwise wait for a timeout of its own.
	if c := r.lastSlow; c != nil && time.Since(c.endedAt) < outageMemory {
		e.Cause = c.err
	}
	return e
}

// readAhead notes that the bytes [from, to) of the first file were read. A sequential reader continues in the other files.
func (r *ranges) readAhead(files []manifest.File, from, to int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	streak, _ := r.streaks.Get(frameID{files[0].Number, from})
	next := frameID{files[0].Number, to}
	if to == files[0].Size && len(files) > 1 {
		next = frameID{files[1].Number, 0}
	}
	if !r.streaks.Contains(next) {
		r.streaks.Add(next, streak+to-from)
	}
	at := (to + rangeBytes - 1) / rangeBytes * rangeBytes
	left := min(streak/streakBytes, maxAhead)
	for _, f := range files {
		for ; at < f.Size && left > 0; at, left = at+rangeBytes, left-1 {
			if r.find(f, at) != nil {
				continue
			}
			// Ranges that may never be read must not take the whole cache from the readers that wait.
			if r.lastSlow != nil || r.ctx.Err() != nil || r.unread >= r.slots/2 {
				return
			}
			if !r.shrinkTo(r.slots-1, nil) {
				return
			}
			c := r.start(f, at)
			r.keep(c)
			c.isUnread = true
			r.unread++
		}
		at = 0
	}
}

// find returns a range, or nil if it has to be requested. mu is held.
func (r *ranges) find(f manifest.File, at int64) *cachedRange {
	id := frameID{f.Number, at}
	c, ok := r.cached.Get(id)
	// A failure stays for a moment, or a reader that polls would start another request instead of seeing the error.
	hasFailed := ok && wait.IsClosed(c.done) && c.err != nil
	if hasFailed && time.Since(c.endedAt) >= failurePause {
		r.cached.Remove(id)
		return nil
	}
	return c
}

// shrinkTo evicts ranges, and reports whether at most n are left. mu is held.
func (r *ranges) shrinkTo(n int, spared []*cachedRange) bool {
	for tries := r.cached.Len(); tries > 0 && r.cached.Len() > n; tries-- {
		if id, c, _ := r.cached.GetOldest(); c.mayGo && !slices.Contains(spared, c) {
			r.cached.Remove(id)
		} else {
			r.cached.Get(id) // this makes it the newest, so that the next try sees another
		}
	}
	return r.cached.Len() <= n
}

// start requests a range, which the caller passes to keep. mu is held.
func (r *ranges) start(f manifest.File, at int64) *cachedRange {
	c := &cachedRange{done: make(chan struct{})}
	r.cached.Add(frameID{f.Number, at}, c)
	r.inFlight++
	if r.inFlight == 1 {
		r.silentSince = time.Now()
	}
	r.wg.Go(func() { r.fetch(c, f, at) })
	return c
}

// keep protects ranges from eviction until pickUpTime after the last of them has arrived. A large record spans nine. If
// each had its own time, other readers could take the early ones while the last is in flight, again and again. mu is held.
func (r *ranges) keep(parts ...*cachedRange) {
	for _, c := range parts {
		c.mayGo = false
		c.keepers++
	}
	r.wg.Go(func() {
		for _, c := range parts {
			<-c.done
		}
		_ = wait.Sleep(r.ctx, pickUpTime) // close ends it early
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, c := range parts {
			c.keepers--
			if c.keepers == 0 {
				r.release(c)
			}
		}
	})
}

func (r *ranges) fetch(c *cachedRange, f manifest.File, at int64) {
	defer close(c.done)
	ctx := r.ctx
	if !r.hasNoTimeout {
		limited, cancel := context.WithTimeout(ctx, rangeTimeout)
		defer cancel()
		ctx = limited
	}
	began := time.Now()
	size := min(rangeBytes, f.Size-at)
	body, err := r.store.Get(ctx, ObjectOf(f).Name, at, size)
	if err == nil {
		c.data = make([]byte, size)
		_, err = io.ReadFull(body, c.data)
		if err != nil {
			err = fmt.Errorf("read from %s: %w", r.store.URL(), err)
		}
		_ = body.Close() // the data counts
	}
	if errors.Is(err, context.DeadlineExceeded) && !r.hasNoTimeout {
		err = fmt.Errorf("%s has not sent %d bytes within %v", r.store.URL(), size, rangeTimeout)
	}
	c.err = err
	c.endedAt = time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inFlight--
	r.silentSince = c.endedAt
	r.lastSlow = nil
	// One bad object is no outage, and must not fail the reads of other objects.
	if err != nil && time.Since(began) >= failurePause && !bucket.IsBad(err) {
		r.lastSlow = c
	}
}

func (r *ranges) cachedIDs() []frameID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cached.Keys()
}

// drop forgets the ranges of some files.
func (r *ranges) drop(isGone func(manifest.Number) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range r.cached.Keys() {
		if isGone(id.file) {
			r.cached.Remove(id)
		}
	}
}

func (r *ranges) close() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.wg.Wait()
}
