package commitlog_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// writeFrame appends a batch to topic 2 that claims to decode to size bytes.
func (l *topicLog) writeFrame(frame []byte, size int) {
	e := commitlog.Entry{Index: uint64(len(l.entries) + 1), Term: 1, Data: frame}
	b := commitlog.Applied{FirstOffset: l.next, Count: 2, Index: e.Index, Len: uint32(len(frame)), Decoded: uint32(size)}
	l.heads.link(&b, 2, frame)
	l.entries, l.batches, l.next = append(l.entries, e), append(l.batches, b), end(b)
	require.NoError(l.t, l.Append([]commitlog.Entry{e}))
	require.NoError(l.t, l.Publish([]commitlog.Applied{b}))
}

// withAndWithoutCache runs a test on a log that reads from its tail cache, and on one that reads the disk.
func withAndWithoutCache(t *testing.T, test func(l *topicLog)) {
	for name, size := range map[string]int64{"cache": 1 << 20, "disk": 1} {
		t.Run(name, func(t *testing.T) {
			o := smallOptions(memfs.New())
			o.CacheBytes, o.SegmentBytes = size, 128<<10
			test(newTopicLog(t, o, 1))
		})
	}
}

func TestCompressedBatchesLieAmongPlainOnes(t *testing.T) {
	withAndWithoutCache(t, func(l *topicLog) {
		l.compresses = true
		l.write(0, 0)
		for range 30 {
			l.write(l.randomTopics()...)
		}
		l.requireIntact()
		l.reopen()
		l.requireIntact()
		require.Empty(l.t, l.findings())

		c, want := l.heads[2], l.batchesOf(2)
		c.MaxStored = int(want[0].Len + want[1].Len + want[2].Len)
		got, err := l.ReadChain(c, 0, 1<<20, nil)
		require.NoError(l.t, err)
		require.Len(l.t, got, 3)
		c.MaxStored = 1 << 20
		got, err = l.ReadChain(c, 0, 1<<20, nil)
		require.NoError(l.t, err)
		require.Len(l.t, got, len(want))
		for i, b := range want {
			stored := l.asRead(b)
			if b.Decoded != 0 {
				stored.Records, stored.Frame, stored.Decoded = nil, l.entries[b.Index-1].Data[b.Pos:][:b.Len], b.Decoded
			}
			require.Equal(l.t, stored, got[i])
		}
	})
}

func TestTheLimitOfAReadCountsDecodedBytes(t *testing.T) {
	withAndWithoutCache(t, func(l *topicLog) {
		const size = commitlog.MaxDecodedBytes
		frame := compressed.Append(nil, make([]byte, size))
		for range 10 {
			l.writeFrame(frame, size)
		}
		l.reopen() // the index must have the size
		var allocated []int
		alloc := func(n int) []byte {
			allocated = append(allocated, n)
			return bytes.Repeat([]byte{1}, n)
		}
		got, err := l.ReadChain(l.heads[2], 0, 3*size+size/2, alloc)
		require.NoError(l.t, err)
		require.Len(l.t, got, 3)
		require.True(l.t, bytes.Equal(make([]byte, size), got[2].Records))
		require.Equal(l.t, []int{3*size + compressed.Slack}, allocated)

		got, err = l.Read(0, 2*size)
		require.NoError(l.t, err)
		require.Len(l.t, got, 2)
		c := l.heads[2]
		c.MaxStored = size
		got, err = l.ReadChain(c, 0, 2*size, nil)
		require.NoError(l.t, err)
		require.Len(l.t, got, 2)
	})
}

func TestReadsOfSingleRecordsShareOneDecoding(t *testing.T) {
	withAndWithoutCache(t, func(l *topicLog) {
		const size = commitlog.MaxDecodedBytes
		for i := range 9 {
			l.writeFrame(compressed.Append(nil, bytes.Repeat([]byte{byte(i)}, size)), size)
		}
		read := func(offset uint64) *byte {
			got, err := l.ReadChain(l.heads[2], offset, 0, nil)
			require.NoError(l.t, err)
			require.EqualValues(l.t, offset/2, got[0].Records[size-1])
			return &got[0].Records[0]
		}
		first := read(0)
		require.Same(l.t, first, read(1))
		for offset := range uint64(18) {
			read(offset)
		}
		require.NotSame(l.t, first, read(0), "the cache is bounded")
	})
}

func TestAFrameThatDoesNotDecodeIsCorruption(t *testing.T) {
	records := bytes.Repeat([]byte("abc"), 100)
	intact := compressed.Append(nil, records)
	flipped := slices.Clone(intact)
	flipped[len(flipped)-1]++
	withAndWithoutCache(t, func(l *topicLog) {
		l.writeFrame(intact, len(records))
		l.writeFrame(flipped, len(records))
		l.writeFrame(intact, len(records)-1)
		l.writeFrame(intact, len(records)+1)
		got, err := l.ReadChain(l.heads[2], 0, 1<<20, nil)
		require.NoError(l.t, err)
		require.Equal(l.t, []commitlog.RecordBatch{l.asRead(l.batches[0])}, got)
		for offset := uint64(2); offset < 8; offset++ {
			for _, limit := range []int{0, 1 << 20} {
				_, err = l.ReadChain(l.heads[2], offset, limit, nil)
				require.ErrorAs(l.t, err, new(*commitlog.CorruptError))
				_, err = l.Read(offset, limit)
				require.ErrorAs(l.t, err, new(*commitlog.CorruptError))
			}
		}
	})
}

func TestPublishRefusesAFrameThatTheIndexCannotHold(t *testing.T) {
	l := newTopicLog(t, smallOptions(memfs.New()), 1)
	e, batches := l.compose(2)
	require.NoError(t, l.Append([]commitlog.Entry{e}))
	tooLarge, unlinked := batches[0], batches[0]
	tooLarge.Decoded = commitlog.MaxDecodedBytes + 1
	unlinked.Decoded, unlinked.Link = 1, commitlog.Link{}
	for _, b := range []commitlog.Applied{tooLarge, unlinked} {
		require.ErrorContains(t, l.Publish([]commitlog.Applied{b}), "the index cannot hold")
	}
	require.Zero(t, l.Visible())
}
