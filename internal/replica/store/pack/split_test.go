package pack

import (
	"bytes"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

func newSplitRig(t testing.TB) *rig {
	r := newRig(t, 1)
	r.splits = true
	return r
}

func (r *rig) allChunks() (all []Chunk) {
	for i := range r.m.Runs {
		for k, err := range r.AllChunks(&r.m.Runs[i]) {
			require.NoError(r.t, err)
			all = append(all, *k)
		}
	}
	return all
}

func (r *rig) contents(f manifest.File) []byte {
	data, err := vfs.ReadFile(r.disk, r.Path(f))
	require.NoError(r.t, err)
	return data
}

// replace changes a file, and opens the store again, so that it has nothing cached.
func (r *rig) replace(f manifest.File, data []byte) {
	require.NoError(r.t, vfs.WriteFileAtomic(r.disk, r.Path(f), data))
	var err error
	r.Store, err = Open(r.disk, "data")
	require.NoError(r.t, err)
}

func (r *rig) flipBit(f manifest.File, at int64) (restore func()) {
	good := r.contents(f)
	bad := bytes.Clone(good)
	bad[at] ^= 1 << (at % 8)
	r.replace(f, bad)
	return func() { r.replace(f, good) }
}

func TestSplittingChangesNothingForAZstdProgram(t *testing.T) {
	decoder, err := zstd.NewReader(nil)
	require.NoError(t, err)
	defer decoder.Close()
	decompressed := func(splits bool) []byte {
		r := newRig(t, 1)
		r.splits = splits
		for range 40 {
			r.write(1, 10, 500)
		}
		r.write(2, 1, 10)
		task := r.task()
		task.PackBytes = 1 << 30
		r.commit(r.Flush(task, r.batches(0, r.end()), 0, r.end(), FlushBytes))
		require.Equal(t, splits, r.allChunks()[0].IsSplit())
		raw, err := decoder.DecodeAll(r.contents(r.m.Runs[0].Packs[0]), nil)
		require.NoError(t, err)
		return raw
	}
	require.True(t, bytes.Equal(decompressed(false), decompressed(true)))
}

func TestOnlyChunksThatAClientCanTakeAreSplit(t *testing.T) {
	for name, c := range map[string]struct {
		write   func(*rig)
		isSplit bool
	}{
		"enough records":  {func(r *rig) { r.write(1, 16, 1022) }, true},
		"too few records": {func(r *rig) { r.write(1, 16, 1021) }, false},
		"a full batch":    {func(r *rig) { r.write(1, 1024, 1022) }, true},
		"a large record":  {func(r *rig) { r.write(1, 1, record.MaxProduceBatch) }, false},
		"too many bytes":  {func(r *rig) { r.write(1, 2, maxSplitBytes/2) }, false},
		"a hole": {func(r *rig) {
			r.write(1, 3, 1)
			r.log[0].Records = nil
			r.write(1, 30, 1000)
		}, false},
		"an older format": {func(r *rig) {
			r.splits = false
			r.write(1, 30, 1000)
		}, false},
	} {
		for _, compresses := range []bool{false, true} {
			r := newSplitRig(t)
			c.write(r)
			r.compresses = compresses && !r.log[0].IsHole()
			r.flushAll()
			chunks := r.allChunks()
			require.Len(t, chunks, 1, name)
			require.Equal(t, c.isSplit, chunks[0].IsSplit(), name)
			r.requireRetained()
		}
	}
}

// Each of these chunks decompresses to the right bytes as a whole.
func TestVerifyRefusesAFrameThatIsNotExactlyTheRecords(t *testing.T) {
	for name, c := range map[string]struct {
		shift        int64 // of the boundary between the frames
		indexAgrees  bool
		hasHole      bool
		breaksGuard  bool
		isAcceptable bool
	}{
		"intact":                           {isAcceptable: true},
		"with a byte of a header":          {shift: -1},
		"with a byte of a header, indexed": {shift: -1, indexAgrees: true},
		"without its first byte":           {shift: 1},
		"without its first byte, indexed":  {shift: 1, indexAgrees: true},
		"with a hole":                      {hasHole: true},
		"with a wrong guard":               {breaksGuard: true},
	} {
		r := newSplitRig(t)
		r.write(1, 2, 10)
		r.write(1, 30, 1000)
		if c.hasHole {
			r.log[0].Records = nil
		}
		w := r.newWriter(r.task())
		var d draft
		for i := range r.log {
			d.add(&r.log[i])
			w.footer.times.add(&r.log[i], new(int))
		}
		k := d.takeChunk(new(group[outputChunk]))
		stored := make([]byte, guardBytes)
		stored = compressed.Append(stored, k.raw[:k.Headers+c.shift])
		k.Prefix = int64(len(stored))
		stored = compressed.Append(stored, k.raw[k.Headers+c.shift:])
		k.Stored = int64(len(stored))
		guard := guardOf(stored[guardBytes:])
		copy(stored, guard[:])
		if c.indexAgrees {
			k.Headers += c.shift
		}
		if c.breaksGuard {
			stored[guardBytes-1]++
		}
		w.add(k.Chunk, stored, 0)
		output, err := w.finish(0, r.end())
		require.NoError(t, err)

		err = r.verify(&manifest.Swap{To: r.end(), Output: output})
		if c.isAcceptable {
			require.NoError(t, err)
		} else {
			require.ErrorAs(t, err, new(*commitlog.CorruptError), name)
		}
	}
}

// The batches are as large as those that the log compresses, and the formats and the compression change at random.
func TestRandomTasksOnSplitChunksKeepExactlyTheRetainedRecords(t *testing.T) {
	for seed := range uint64(3) {
		r := newRig(t, seed)
		r.pins[1] = 7
		r.modes[3] = record.KeysHistory
		deleteSome := func() {
			id := 1 + r.random.Uint64N(3)
			r.floors[id] = max(r.floors[id], record.Position(r.random.Uint64N(uint64(r.end())/2+1)))
			if at := record.Offset(r.random.Uint64N(uint64(r.end()))); at < r.next[id] {
				r.m.Erase(&manifest.Erase{Topic: id, Ranges: []manifest.Range{{From: at, To: at + 1}}}, 1, r.end())
			}
		}
		for round := range 6 {
			r.splits = round > 0
			r.compresses = r.random.IntN(3) > 0
			for range 16 {
				r.write(1+r.random.Uint64N(3), 1+r.random.IntN(40), r.random.IntN(2000))
			}
			deleteSome()
			s, err := r.flush(FlushBytes)
			r.verifyBuilt(s)
			deleteSome() // a follower verifies with a newer state
			r.commit(s, err)
			if round%2 == 1 {
				s, err := r.Merge(r.task(), r.m.Runs, func(f manifest.File) bool { return f.Counter%3 == 0 })
				r.verifyBuilt(s)
				r.commit(s, err)
			}
		}
		r.commit(r.Merge(r.task(), r.m.Runs, never))
		r.requireRetained()
		require.True(t, slices.ContainsFunc(r.allChunks(), func(k Chunk) bool { return k.IsSplit() }))
		for _, k := range r.allChunks() {
			q := readOf(k.Topic, k.First)
			chunks, err := r.ReadCompressed(r.m.Runs, q)
			require.NoError(t, err)
			require.Equal(t, k.IsSplit() && k.Count == uint64(k.Next-k.First), chunks != nil)
			r.requireStored(chunks)
		}
	}
}

// FuzzSplitChunk gives both kinds of read any headers and records, with valid checksums. They must agree.
func FuzzSplitChunk(f *testing.F) {
	r := newRig(f, 1)
	var d draft
	for i := range 3 {
		r.write(1, 2, 5)
		d.add(&r.log[i])
	}
	seed := d.takeChunk(new(group[outputChunk]))
	for at := range seed.Headers {
		headers := bytes.Clone(seed.raw[:seed.Headers])
		f.Add(bytes.Clone(headers[:at+1]), seed.raw[at+1:])
		headers[at]++
		f.Add(headers, seed.raw[seed.Headers:])
	}
	f.Fuzz(func(t *testing.T, headers, records []byte) {
		if len(headers) == 0 || len(records) == 0 {
			return
		}
		k := outputChunk{raw: slices.Concat(headers, records)}
		k.Raw = int64(len(k.raw))
		k.Headers = int64(len(headers))
		_, k.Span, _ = decodeChunk(nil, k.raw)
		stored := k.appendSplit(nil)
		k.Stored = int64(len(stored))

		batches, err := k.unpack(nil, make([]byte, k.Raw), stored)
		outlines, outlinesErr := k.outlines(headers)
		require.Equal(t, err, outlinesErr)
		require.Len(t, outlines, len(batches))
		for i, b := range batches {
			b.Records = nil
			require.Equal(t, b.Batch, outlines[i])
		}
	})
}
