package commitlog_test

import (
	"errors"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// watchedFS calls onRead before each read of a file. It maps nothing, so every look at a record
// of a sealed offset file is a read.
type watchedFS struct {
	vfs.FS
	onRead func(isIndex bool, bytes int)
}

type watchedFile struct {
	vfs.File
	fs      *watchedFS
	isIndex bool
}

func (w *watchedFS) Create(name string) (vfs.File, error) {
	f, err := w.FS.Create(name)
	return watchedFile{f, w, path.Ext(name) == ".off"}, err
}

func (f watchedFile) ReadAt(b []byte, byteOffset int64) (int, error) {
	if f.fs.onRead != nil {
		f.fs.onRead(f.isIndex, len(b))
	}
	return f.File.ReadAt(b, byteOffset)
}

// readCounts counts what a call has read: the index records, and the number and total bytes of its reads from segments.
type readCounts struct{ records, reads, bytes int }

func (w *watchedFS) countReads(call func()) (sum readCounts) {
	w.onRead = func(isIndex bool, bytes int) {
		if isIndex {
			sum.records++
		} else {
			sum.reads, sum.bytes = sum.reads+1, sum.bytes+bytes
		}
	}
	call()
	w.onRead = nil
	return sum
}

func watchedLog(t *testing.T) (*topicLog, *watchedFS) {
	fs := &watchedFS{FS: memfs.New()}
	return newTopicLog(t, commitlog.Options{FS: fs, Dir: dir, SegmentBytes: 1 << 20, CacheBytes: 1, OffsetBatches: 64}, 1), fs
}

// L16: lookups stay cheap in a topic that retains 2,000 batches while ten times as many are written to it.
func TestLookupsStayLogarithmicUnderRetention(t *testing.T) {
	suite.Join(t, "heavy")
	l, fs := watchedLog(t)
	for round := range uint64(200) {
		l.write(slices.Repeat([]uint64{1, 2}, 100)...)
		if round < 20 {
			continue
		}
		require.NoError(t, l.SetStart(l.startAt(round-19)))
		for range 10 {
			b := l.batches[len(l.batches)-1-l.random.IntN(4000)]
			c := l.heads[b.Link.Topic]
			require.Less(t, fs.countReads(func() {
				got, err := l.ReadChain(c, b.Link.Offset, 1, nil)
				require.NoError(t, err)
				require.Equal(t, l.asRead(b), got[0])
			}).records, 45)
			require.Less(t, fs.countReads(func() {
				offset, _, err := l.SeekChain(c, b.FirstOffset)
				require.NoError(t, err)
				require.Equal(t, b.Link.Offset, offset)
			}).records, 35)
		}
	}
}

// L16
func TestPublishAndTailReadLookAtFewRecords(t *testing.T) {
	l, fs := watchedLog(t)
	topics := make([]uint64, 10_000)
	for i := range topics {
		topics[i] = 1 + l.random.Uint64N(200)
	}
	require.Less(t, fs.countReads(func() { l.write(topics...) }).records, 3*len(topics))
	require.Less(t, fs.countReads(func() {
		for _, c := range l.heads {
			_, err := l.ReadChain(c, c.Next-1, 1<<20, nil)
			require.NoError(t, err)
		}
	}).records, 3*len(l.heads))
}

func TestReadChainMergesNearbyBatchesIntoOneRead(t *testing.T) {
	l, fs := watchedLog(t)
	l.maxBatchBytes = 200
	const busy, mixed, rare = 2, 3, 4
	for range 20 {
		l.write(append(slices.Repeat([]uint64{busy, busy, busy, busy, mixed}, 20), rare)...)
	}
	for topic, reads := range map[uint64]int{busy: 1, mixed: 4, rare: 20} {
		c, want, memory := l.heads[topic], l.batchesOf(topic), 0
		w := fs.countReads(func() {
			got, err := l.ReadChain(c, 0, 1<<20, func(n int) []byte {
				require.Zero(t, memory, "ReadChain must ask for memory only once")
				memory = n
				return make([]byte, n)
			})
			require.NoError(t, err)
			require.Len(t, got, len(want))
			for i := range got {
				require.Equal(t, l.asRead(want[i]), got[i])
			}
		})
		require.Equal(t, reads, w.reads, "topic %d", topic)
		require.LessOrEqual(t, memory, 2*int(c.Bytes))
		if topic == rare {
			require.Equal(t, int(c.Bytes), w.bytes)
		}
	}
}

// L8: retention removes the files at each point of a read.
func TestRetentionOvertakesAReadOfATopic(t *testing.T) {
	for n, overtaken := 1, true; overtaken; n++ {
		fs := &watchedFS{FS: memfs.New()}
		l := newMixedLog(t, smallOptions(fs), 30)
		c, reads := l.heads[2], 0
		fs.onRead = func(bool, int) {
			reads++
			if reads != n {
				return
			}
			require.NoError(t, l.SetStart(l.startAt(30)))
			for l.Stats().GoingBytes > 0 {
				_, err := l.Sweep()
				require.NoError(t, err)
			}
		}
		if got, err := l.ReadChain(c, 0, 60, nil); err == nil {
			require.Equal(t, l.asRead(l.batchesOf(2)[0]), got[0])
		} else {
			lowest, _ := l.seek(c, 0)
			require.Equal(t, &commitlog.OutOfRangeError{Lowest: lowest, Next: c.Next}, err)
		}
		require.Empty(t, l.DamagedOffsets())
		overtaken = reads >= n
	}
}

// L8
func TestTopicsAreReadDuringWrites(t *testing.T) {
	l := newMixedLog(t, smallOptions(memfs.New()), 30)
	type readCase struct {
		chain commitlog.Chain
		want  commitlog.RecordBatch
	}
	var newest atomic.Pointer[readCase]
	pickCase := func() {
		b := l.batches[len(l.batches)-1-l.random.IntN(50)]
		newest.Store(&readCase{l.heads[b.Link.Topic], l.asRead(b)})
	}
	pickCase()
	var readers sync.WaitGroup
	defer readers.Wait()
	defer l.Close()
	for range 2 {
		readers.Go(func() {
			for {
				m := newest.Load()
				got, err := l.ReadChain(m.chain, m.want.TopicOffset, 100, nil)
				if errors.As(err, new(*commitlog.OutOfRangeError)) && m.want.FirstOffset < l.Lowest() {
					continue
				}
				if errors.Is(err, commitlog.ErrClosed) || !assert.NoError(t, err) || !assert.Equal(t, m.want, got[0]) {
					return
				}
			}
		})
	}
	for range 500 {
		l.write(l.randomTopics()...)
		pickCase()
		require.NoError(t, l.SetStart(l.startAt(l.Last()-15)))
		_, err := l.Sweep()
		require.NoError(t, err)
	}
	require.Empty(t, l.DamagedOffsets())
}
