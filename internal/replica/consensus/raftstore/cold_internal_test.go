package raftstore

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// For each request Raft reads 64 entries and the one before them, but the request carries only 4 MiB of entries. The
// cache keeps the rest for the next requests, within its memory limit.
func TestColdEntriesAreReadOnceAndBounded(t *testing.T) {
	for _, size := range []int{100 << 10, outlineBytes} {
		testutil.Bubble(t, func(t *testing.T) {
			const last = 500
			var c coldCache
			data, reads := make([]byte, size), 0
			for sent := 0; sent < last; sent += (4 << 20) / size {
				for i := sent; i <= min(sent+64, last); i++ {
					if _, ok := c.get(uint64(i)); !ok {
						reads++
						c.put(commitlog.Entry{Index: uint64(i), Data: data})
					}
					c.mu.Lock()
					held := int(c.bytes)
					c.mu.Unlock()
					require.LessOrEqual(t, held, coldBytes)
				}
			}
			require.Equal(t, last+1, reads)

			time.Sleep(coldIdleTimeout + time.Second)
			_, ok := c.get(last)
			require.False(t, ok, "an unused cache keeps no memory")
		})
	}
}

// A reader is paused after it has read an entry. Meanwhile the entry is cut, and another is stored in its
// place and applied. The old entry must not be cached for the next reader.
func TestAnEntryTruncatedAfterItsReadIsNotCached(t *testing.T) {
	s, err := Open(Options{FS: memfs.New(), Dir: "data", SegmentBytes: 4096, CacheBytes: 1})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	entry := func(index, term uint64) *raft.Log {
		return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: []byte{byte(index), byte(term)}}
	}
	for i := range uint64(5) {
		require.NoError(t, s.StoreLog(entry(i+1, 1)))
	}
	s.afterRead = func() {
		s.afterRead = nil
		require.NoError(t, s.DeleteRange(5, 5))
		require.NoError(t, s.StoreLog(entry(5, 2)))
		require.NoError(t, s.log.Publish([]commitlog.Applied{{FirstOffset: 0, Count: 1, Index: 5, Len: 2}}))
	}
	var l raft.Log
	require.NoError(t, s.GetLog(5, &l))
	require.Equal(t, uint64(1), l.Term, "the paused reader returns the old entry")
	require.NoError(t, s.GetLog(5, &l))
	require.Equal(t, *entry(5, 2), l)
}
