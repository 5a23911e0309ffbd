package pack

import (
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// cache holds decoded frames, up to about cacheBytes.
type cache[T Batch | Chunk] struct {
	mu     sync.Mutex
	items  simplelru.LRUCache[frameID, cached[T]] // guarded by mu
	bytes  int64                                  // guarded by mu
	noted  simplelru.LRUCache[frameID, struct{}]  // see noteRead; guarded by mu
	clears int                                    // guarded by mu
}

const (
	cacheBytes = 8 << 20
	rowBytes   = 104 // about the size of a Batch or a Chunk
)

type frameID struct {
	file manifest.Number
	at   int64
}

type cached[T Batch | Chunk] struct {
	rows  []T
	bytes int64
}

func newCache[T Batch | Chunk]() *cache[T] {
	c := new(cache[T])
	c.items, _ = simplelru.NewLRU(math.MaxInt, func(_ frameID, v cached[T]) { c.bytes -= v.bytes }) // only a size of 0 fails
	c.noted, _ = simplelru.NewLRU[frameID, struct{}](cacheBytes/chunkBytes, nil)
	return c
}

// noteRead notes a read of a frame, and reports whether the frame is worth caching: it is already cached, or was also
// read a short while ago.
func (c *cache[T]) noteRead(f manifest.File, at Frame) (isPopular bool) {
	id := frameID{f.Number, at.At}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.items.Contains(id) || c.noted.Contains(id) {
		return true
	}
	c.noted.Add(id, struct{}{})
	return false
}

// get returns the rows of a frame. It calls load without the lock.
func (c *cache[T]) get(f manifest.File, at Frame, load func() ([]T, error)) (_ []T, err error) {
	id := frameID{f.Number, at.At}
	c.mu.Lock()
	v, ok := c.items.Get(id)
	clears := c.clears
	c.mu.Unlock()
	if ok {
		return v.rows, nil
	}
	v.rows, err = load()
	if err != nil {
		return nil, err
	}
	v.bytes = at.Raw + int64(cap(v.rows)+2)*rowBytes
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.clears != clears { // the frame may have records that were purged meanwhile (S8)
		return v.rows, nil
	}
	// Another reader may have loaded the frame meanwhile. Add alone would replace it without subtracting its size.
	c.items.Remove(id)
	c.items.Add(id, v)
	c.bytes += v.bytes
	for c.bytes > cacheBytes {
		c.items.RemoveOldest()
	}
	return v.rows, nil
}

func (c *cache[T]) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.items.Purge()
	c.clears++
}
