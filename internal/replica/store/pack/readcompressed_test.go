package pack

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// readOf returns a read without limits.
func readOf(topic uint64, offset record.Offset) CompressedRead {
	return CompressedRead{Topic: topic, Offset: offset, MaxStored: math.MaxInt, MaxBytes: math.MaxInt, MayPass: func(*Chunk) bool { return true }}
}

// requireStored checks that the chunks have exactly what a decoded read returns.
func (r *rig) requireStored(chunks []CompressedChunk) {
	r.t.Helper()
	for _, k := range chunks {
		var want []byte
		for _, outline := range k.Batches {
			got, err := r.Read(r.m.Runs, k.Topic, outline.First, 0)
			require.NoError(r.t, err)
			want = append(want, got[0].Records...)
			got[0].Records = nil
			require.Equal(r.t, got[0], outline)
		}
		require.Equal(r.t, k.First, k.Batches[0].First)
		require.Equal(r.t, k.Next, k.Batches[len(k.Batches)-1].Next())
		records := make([]byte, k.Size)
		require.NoError(r.t, compressed.Decode(records, k.Frame))
		require.True(r.t, bytes.Equal(want, records))
	}
}

// writeChunks appends that many chunks of 80 records to topic 1, each in four batches. Topic 2 lies in between.
func (r *rig) writeChunks(n int) {
	for range 4 * n {
		r.write(1, 20, 1000)
		r.write(2, 1, 10)
	}
}

func TestReadCompressedStopsAtTheFirstChunkThatItCannotReturn(t *testing.T) {
	r := newSplitRig(t)
	r.writeChunks(4)
	r.write(1, 1, 10)
	r.flushAll()
	all := r.allChunks()
	for name, c := range map[string]struct {
		change func(*CompressedRead)
		firsts []record.Offset
	}{
		"up to a small chunk": {func(*CompressedRead) {}, []record.Offset{0, 80, 160, 240}},
		"from within a chunk": {func(q *CompressedRead) { q.Offset = 239 }, []record.Offset{160, 240}},
		"from a small chunk":  {func(q *CompressedRead) { q.Offset = 320 }, nil},
		"beyond the end":      {func(q *CompressedRead) { q.Offset = 321 }, nil},
		"an unknown topic":    {func(q *CompressedRead) { q.Topic = 7 }, nil},
		"stored bytes":        {func(q *CompressedRead) { q.MaxStored = int(all[0].Stored + all[1].Stored) }, []record.Offset{0, 80}},
		"decoded bytes":       {func(q *CompressedRead) { q.MaxBytes = 3*80*1002 - 1 }, []record.Offset{0, 80}},
		"a limit of 0":        {func(q *CompressedRead) { q.MaxStored, q.MaxBytes = 0, 0 }, []record.Offset{0}},
		"the second refused":  {func(q *CompressedRead) { q.MayPass = func(k *Chunk) bool { return k.First != 80 } }, []record.Offset{0}},
		"the first refused":   {func(q *CompressedRead) { q.MayPass = func(k *Chunk) bool { return k.First != 0 } }, nil},
	} {
		q := readOf(1, 0)
		var buffers [][]byte
		q.Buffer = func(n int) []byte {
			buffers = append(buffers, make([]byte, n))
			return buffers[len(buffers)-1]
		}
		c.change(&q)
		chunks, err := r.ReadCompressed(r.m.Runs, q)
		require.NoError(t, err, name)
		var firsts []record.Offset
		for _, k := range chunks {
			firsts = append(firsts, k.First)
			require.Len(t, k.Batches, 4)
		}
		require.Equal(t, c.firsts, firsts, name)
		r.requireStored(chunks)

		require.Len(t, buffers, min(len(chunks), 1), name)
		for _, k := range chunks {
			clear(buffers[0])
			require.Equal(t, make([]byte, len(k.Frame)), k.Frame, "the frames are in the caller's memory")
		}
	}
}

func TestReadCompressedCrossesNoGap(t *testing.T) {
	r := newSplitRig(t)
	r.writeChunks(1)
	r.next[1]++ // between two chunks
	r.writeChunks(1)
	r.write(1, 20, 1000)
	r.next[1]++ // within a chunk
	r.write(1, 60, 1000)
	r.flushAll()
	for offset, want := range map[record.Offset]int{0: 1, 80: 0, 81: 1, 161: 0} {
		chunks, err := r.ReadCompressed(r.m.Runs, readOf(1, offset))
		require.NoError(t, err)
		require.Len(t, chunks, want, "from %d", offset)
	}
}

func TestReadCompressedReportsEveryCorruptByte(t *testing.T) {
	r := newSplitRig(t)
	r.write(1, 1, chunkBytes)
	r.write(1, 1, chunkBytes)
	r.flushAll()
	file := r.m.Runs[0].Packs[0]
	second := r.allChunks()[1]
	for at := range file.Size {
		restore := r.flipBit(file, at)
		var faults []manifest.File
		r.OnFault = func(f manifest.File, _ error) { faults = append(faults, f) }
		r.SetLost(nil)
		q := readOf(1, 0)
		if at >= second.At {
			chunks, err := r.ReadCompressed(r.m.Runs, q)
			require.NoError(t, err)
			require.Len(t, chunks, 1, "the chunk before the corrupt one")
			q.Offset = 1
		}
		_, err := r.ReadCompressed(r.m.Runs, q)
		require.ErrorAs(t, err, new(*commitlog.CorruptError), "byte %d", at)
		require.ErrorIs(t, err, ErrAwaitsRepair)
		require.Equal(t, []manifest.File{file}, faults)
		require.Equal(t, []manifest.File{file}, r.Missing(r.m.Runs))
		_, decodedErr := r.Read(r.m.Runs, 1, q.Offset, 0)
		require.Equal(t, decodedErr, err)
		restore()
	}
}

func TestReadCompressedRefusesAnIntactChunkOfAnotherPack(t *testing.T) {
	var rigs [2]*rig
	for i := range rigs {
		rigs[i] = newSplitRig(t)
		rigs[i].write(uint64(1+i), 1, chunkBytes)
		rigs[i].flushAll()
	}
	r := rigs[0]
	require.Equal(t, r.allChunks()[0].Frame, rigs[1].allChunks()[0].Frame)
	r.replace(r.m.Runs[0].Packs[0], rigs[1].contents(rigs[1].m.Runs[0].Packs[0]))
	_, err := r.ReadCompressed(r.m.Runs, readOf(1, 0))
	require.ErrorAs(t, err, new(*commitlog.CorruptError))
}

func TestReadCompressedFromTheBucket(t *testing.T) {
	for _, isCorrupt := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			r := newSplitRig(t)
			r.writeChunks(1)
			r.flushAll()
			want, err := r.ReadCompressed(r.m.Runs, readOf(1, 0))
			require.NoError(t, err)
			require.Len(t, want, 1)

			k := r.allChunks()[0]
			file := r.m.Runs[0].Packs[k.Pack]
			object := r.contents(file)
			if isCorrupt {
				object[k.At+k.Stored-1]++
			}
			memory := buckettest.New("s3://b/logd")
			memory.Set(ObjectOf(file).Name, object)
			require.NoError(t, r.disk.Remove(r.Path(file)))
			r.Store, err = Open(r.disk, "data")
			require.NoError(t, err)
			require.NoError(t, r.UseBucket(bucket.Config{Store: memory}, func() manifest.Number { return r.m.Last }))
			defer r.CloseBucket()

			_, err = r.With(NoRequest).ReadCompressed(r.m.Runs, readOf(1, 0))
			require.True(t, IsPending(err))
			require.Nil(t, InBucket(err).Done)
			_, err = r.With(NoWait).ReadCompressed(r.m.Runs, readOf(1, 0))
			require.True(t, IsPending(err))
			require.Equal(t, k, *InBucket(err).Chunk)
			<-InBucket(err).Done

			got, err := r.With(NoWait).ReadCompressed(r.m.Runs, readOf(1, 0))
			_, isSuspect := r.Suspects()[file]
			require.Equal(t, isCorrupt, isSuspect)
			if isCorrupt {
				require.ErrorContains(t, err, errWrongGuard.Error())
				return
			}
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}
