package commitlog

// entryOverhead is the memory that an entry in the cache takes besides its data.
const entryOverhead = 96

// The size of a chunk is a compromise between the memory of a small cache and the number
// of pointers in a large one.
const (
	chunkBits    = 8
	chunkEntries = 1 << chunkBits
)

// cache holds the newest entries, as many as fit in limit bytes. They are consecutive and end with the log's last
// entry. The cache keeps the callers' slices and copies no data. Log.mu guards it.
//
// The entries are in chunks so that no push takes long. A ring of entries would copy all of
// them when it grows, while readers and the writer wait.
type cache struct {
	limit  int64
	bytes  int64    // ≤ limit
	chunks []*chunk // ring; the entry at index is in chunks[index>>chunkBits & mask]; length a power of two
	spare  *chunk   // the chunk that became empty last, kept for reuse; may be nil
	first  uint64   // index of the oldest entry
	n      int      // entries
}

// chunk holds the cached entries whose indexes differ in the low chunkBits only.
type chunk [chunkEntries]cachedEntry

type cachedEntry struct {
	entry      Entry
	byteOffset int64 // the byte at which its frame begins in the segment
}

// get returns the entry at index. It is valid while the cache is not changed.
func (c *cache) get(index uint64) (*cachedEntry, bool) {
	if index < c.first || index-c.first >= uint64(c.n) {
		return nil, false
	}
	return &(*c.chunk(index))[index%chunkEntries], true
}

// chunk returns a pointer to the ring slot for the chunk that covers index. The slot may hold nil.
func (c *cache) chunk(index uint64) **chunk {
	return &c.chunks[index>>chunkBits&uint64(len(c.chunks)-1)]
}

// push adds e, which follows the newest entry, and drops the oldest ones that no longer fit.
func (c *cache) push(e *Entry, byteOffset int64) {
	if c.n == 0 {
		c.first = e.Index
	}
	if e.Index>>chunkBits-c.first>>chunkBits >= uint64(len(c.chunks)) {
		c.grow()
	}
	slot := c.chunk(e.Index)
	if *slot == nil {
		*slot = c.spare
		if *slot == nil {
			*slot = new(chunk)
		}
		c.spare = nil
	}
	(*slot)[e.Index%chunkEntries] = cachedEntry{*e, byteOffset}
	c.n++
	c.bytes += cacheCost(e)
	c.evict(0)
}

// evict drops the entries up to an index, and the oldest ones that do not fit.
func (c *cache) evict(upTo uint64) {
	for c.bytes > c.limit || c.n > 0 && c.first <= upTo {
		c.drop(c.first)
		c.first++
		c.n--
		if c.n == 0 || c.first%chunkEntries == 0 {
			c.release(c.first - 1)
		}
	}
}

// truncate drops the entry at the given index and all later ones.
func (c *cache) truncate(from uint64) {
	for c.n > 0 && c.first+uint64(c.n) > from {
		last := c.first + uint64(c.n) - 1
		c.drop(last)
		c.n--
		if c.n == 0 || last%chunkEntries == 0 {
			c.release(last)
		}
	}
}

// drop forgets the entry at index.
func (c *cache) drop(index uint64) {
	cached := &(*c.chunk(index))[index%chunkEntries]
	c.bytes -= cacheCost(&cached.entry)
	*cached = cachedEntry{}
}

// release takes the chunk of index, which is empty, out of the ring.
func (c *cache) release(index uint64) {
	slot := c.chunk(index)
	c.spare, *slot = *slot, nil
}

// grow doubles the ring of chunks.
func (c *cache) grow() {
	old := c.chunks
	c.chunks = make([]*chunk, max(4, 2*len(old)))
	if c.n == 0 {
		return
	}
	for id := c.first >> chunkBits; id <= (c.first+uint64(c.n)-1)>>chunkBits; id++ {
		*c.chunk(id << chunkBits) = old[id&uint64(len(old)-1)]
	}
}

// cacheCost returns the memory that the cache counts for e.
func cacheCost(e *Entry) int64 { return int64(len(e.Data)) + entryOverhead }
