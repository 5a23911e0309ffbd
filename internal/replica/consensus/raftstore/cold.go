package raftstore

import (
	"sync"
	"time"

	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// coldBytes is the size limit of the cache.
	coldBytes = coldEntries * (outlineBytes + coldOverhead)
	// coldEntries is how many entries Raft reads for one AppendEntries: 64, and the one before them. Raft holds
	// them during its call anyway, and a cache for fewer would drop each just before its next use.
	coldEntries = 65
	// coldIdleTimeout is how long after the last read from disk the cache is emptied.
	coldIdleTimeout = 10 * time.Second
	// coldOverhead is the memory that an entry takes besides its data.
	coldOverhead = 96
)

// coldCache caches the entries that were last read from disk, for Raft's next call. Raft limits an AppendEntries by the
// number of entries, but the transport limits it by bytes, so Raft at once reads the unsent entries again. Without the
// cache, every entry for a slow follower would be read from disk many times.
//
// The cache holds only applied entries. They never change, so that nothing has to be removed when
// the log is cut or emptied.
type coldCache struct {
	mu      sync.Mutex
	byIndex map[uint64]commitlog.Entry // by index; guarded by mu
	order   []uint64                   // indexes, the oldest first; guarded by mu
	bytes   int64                      // guarded by mu
	idle    *time.Timer                // calls clear; nil while the cache is empty; guarded by mu
}

func (c *coldCache) get(index uint64) (commitlog.Entry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.byIndex[index]
	return e, ok
}

func (c *coldCache) put(e commitlog.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.byIndex[e.Index]; ok {
		return
	}
	if c.byIndex == nil {
		c.byIndex = make(map[uint64]commitlog.Entry)
		c.idle = time.AfterFunc(coldIdleTimeout, c.clear)
	}
	c.idle.Reset(coldIdleTimeout)
	c.byIndex[e.Index] = e
	c.order = append(c.order, e.Index)
	c.bytes += int64(len(e.Data)) + coldOverhead
	for c.bytes > coldBytes {
		old := c.byIndex[c.order[0]]
		delete(c.byIndex, old.Index)
		c.order = c.order[1:]
		c.bytes -= int64(len(old.Data)) + coldOverhead
	}
}

// clear frees the memory of the cache.
func (c *coldCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idle != nil {
		c.idle.Stop()
	}
	c.byIndex = nil
	c.order = nil
	c.bytes = 0
	c.idle = nil
}
