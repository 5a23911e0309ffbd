package raftstore

import (
	"sync"

	"github.com/logd-io/logd/pkg/commitlog"
)

// coldBytes is the size of the cache: as much as Raft reads for one AppendEntries, 64 entries of
// 256 KiB.
const coldBytes = 16 << 20

// coldOverhead is the memory that an entry takes besides its data.
const coldOverhead = 96

// coldCache caches the entries that were last read from disk, for Raft's next call. Raft reads a
// number of entries, but the transport sends a number of bytes, so Raft reads the rest again at
// once. Without the cache, every entry for a slow follower would be read from disk four times.
//
// The cache holds only applied entries. They never change, so that nothing has to be removed when
// the log is cut or emptied.
type coldCache struct {
	mu    sync.Mutex
	by    map[uint64]commitlog.Entry // by index; guarded by mu
	order []uint64                   // indexes, the oldest first; guarded by mu
	bytes int64                      // ≤ coldBytes; guarded by mu
}

func (c *coldCache) get(index uint64) (commitlog.Entry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.by[index]
	return e, ok
}

func (c *coldCache) put(e commitlog.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.by[e.Index]; ok {
		return
	}
	if c.by == nil {
		c.by = make(map[uint64]commitlog.Entry)
	}
	c.by[e.Index] = e
	c.order = append(c.order, e.Index)
	c.bytes += int64(len(e.Data)) + coldOverhead
	for c.bytes > coldBytes {
		old := c.by[c.order[0]]
		delete(c.by, old.Index)
		c.order = c.order[1:]
		c.bytes -= int64(len(old.Data)) + coldOverhead
	}
}
