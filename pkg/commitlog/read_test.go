package commitlog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Between two entries with batches there may be any number without one, such as refused
// ones. They hold no readable records, and a read takes no memory for them.
func TestAReadIsBoundedAcrossEntriesWithoutBatches(t *testing.T) {
	l := open(t, commitlog.Options{FS: memfs.New(), Dir: dir, CacheBytes: 1})
	refused := make([]byte, 16<<10)
	var bs []commitlog.Applied
	off := uint64(0)
	for i := uint64(1); i <= 120; i++ {
		e := commitlog.Entry{Index: i, Term: 1, Data: refused}
		if i <= 10 || i%20 == 0 {
			e.Data = []byte("record")
			bs = append(bs, commitlog.Applied{FirstOffset: off, Count: 1, Index: i, Len: 6})
			off++
		}
		require.NoError(t, l.Append([]commitlog.Entry{e}))
	}
	require.NoError(t, l.Publish(bs))
	const maxBytes = 1000
	next, reads, maxBatches := uint64(0), 0, 0
	for next < off {
		allocated := 0
		got, err := l.ReadInto(next, maxBytes, func(n int) []byte { allocated += n; return make([]byte, n) })
		require.NoError(t, err)
		require.LessOrEqual(t, allocated, 2*maxBytes+64<<10)
		for _, b := range got {
			require.Equal(t, next, b.FirstOffset)
			require.Equal(t, "record", string(b.Records))
			next++
		}
		reads++
		maxBatches = max(maxBatches, len(got))
	}
	require.GreaterOrEqual(t, maxBatches, 10, "one read returns batches that are close together")
	require.Less(t, reads, int(off))
}

func TestALargeEntryIsNotReadOnceForEachBatch(t *testing.T) {
	l := open(t, commitlog.Options{FS: memfs.New(), Dir: dir, CacheBytes: 1})
	require.NoError(t, l.Append([]commitlog.Entry{{Index: 1, Term: 1, Data: make([]byte, 200<<10)}, {Index: 2, Term: 1, Data: []byte("evicts it")}}))
	var bs []commitlog.Applied
	for i := range uint32(10) {
		bs = append(bs, commitlog.Applied{FirstOffset: uint64(i), Count: 1, Index: 1, Pos: 190<<10 + i, Len: 1})
	}
	require.NoError(t, l.Publish(bs))
	got, err := l.Read(0, 1000)
	require.NoError(t, err)
	require.Len(t, got, len(bs))
}
