package pack

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

func noPause() error { return nil }

// put appends a batch with these keys. A negative one is a tombstone.
func (r *rig) put(topic uint64, keys ...int) {
	r.write(topic, len(keys), 0)
	b := &r.log[len(r.log)-1]
	b.Records = nil
	for _, k := range keys {
		rec := record.Tombstone(fmt.Append(nil, max(k, -k)), 1)
		if k >= 0 {
			rec = rec[len("\x20\x01\x20\x00"):]
		}
		b.Records = record.AppendToBatch(b.Records, rec)
	}
}

func rowsOf(batches []Batch) (rows []KeyRow) {
	for i := range batches {
		rows = slices.AppendSeq(rows, KeyRows(batches[i].Topic, &batches[i].Batch))
	}
	return rows
}

func noSiblings(uint64) Siblings { return Siblings{} }

// compact makes a pass over all runs, one pack at a time.
func (r *rig) compact(topics ...manifest.Compacted) {
	for at := 0; at < len(r.m.Runs); {
		removal, err := r.FindRemoval(r.m.Runs, at, topics, noSiblings, noPause)
		require.NoError(r.t, err)
		if removal.Topics == nil {
			at++
			continue
		}
		again, err := r.FindRemoval(r.m.Runs, at, removal.Topics, noSiblings, noPause)
		require.NoError(r.t, err)
		require.Equal(r.t, removal, again, "a follower finds the same")
		task, inputs := r.task(), r.m.Runs[at:at+1]
		task.Rules = removal.Apply(task.Rules)
		gains, _, err := r.Gains(&inputs[0], removal)
		require.NoError(r.t, err)
		newest := slices.MaxFunc(slices.Collect(maps.Keys(gains)), manifest.Number.Compare)
		reuse := func(f manifest.File) bool { return f.Number != newest }
		require.NoError(r.t, r.Spare(&inputs[0], removal, reuse))
		s, err := r.Merge(task, inputs, reuse)
		require.NoError(r.t, err)
		require.ErrorIs(r.t, r.verify(&s), ErrMismatch, "no other task may remove them")
		require.ErrorIs(r.t, r.Verify(task, inputs, r.batches(0, 0), inputs), ErrMismatch, "and this one must")
		require.NoError(r.t, r.Verify(task, inputs, r.batches(0, 0), s.Output))
		require.True(r.t, r.m.Apply(&s, 1, r.end()))
	}
}

func TestCompactionLeavesWhatAModelLeaves(t *testing.T) {
	defer func(rows, words int) { sortRows, maxRemovedWords = rows, words }(sortRows, maxRemovedWords)
	sortRows, maxRemovedWords = 300, 12
	for seed := range uint64(6) {
		r := newRig(t, seed)
		r.modes[1], r.modes[2] = record.KeysHistory, record.KeysNewest
		for range 4 {
			for range 20 {
				keys := make([]int, 1+r.random.IntN(1<<r.random.IntN(8)))
				for i := range keys {
					keys[i] = r.random.IntN(200) * min(r.random.IntN(8)*2-1, 1)
				}
				r.put(1+r.random.Uint64N(2), keys...)
			}
			r.commit(r.flush(FlushBytes))
		}
		r.commit(r.Merge(r.task(), r.m.Runs[1:3], never))
		var topics []manifest.Compacted
		for id := uint64(1); id <= 2; id++ {
			topics = append(topics, manifest.Compacted{Topic: id, Mode: r.modes[id], Compaction: manifest.Compaction{Through: r.next[id] - 9, Horizon: r.next[id] / 2}})
		}
		r.compact(topics...)

		var want []KeyRow
		isReplaced := map[KeyID]bool{}
		for _, x := range slices.Backward(rowsOf(r.log)) {
			c, id := topics[x.Topic-1], KeyID{Topic: x.Topic, Hash: x.Hash}
			if x.IsTombstone && x.Offset >= c.Horizon || !x.IsTombstone && !isReplaced[id] {
				want = append(want, x)
			}
			isReplaced[id] = isReplaced[id] || x.Offset < c.Through && (x.IsTombstone || c.Mode == record.KeysNewest)
		}
		slices.Reverse(want)
		left, err := r.scan()
		require.NoError(t, err)
		require.Equal(t, want, rowsOf(left))
		var reader KeyReader
		for _, x := range want {
			got, _ := reader.Open(r.Store, &r.m.Runs.Between(x.Position, x.Position+1)[0].Keys).Last(x.KeyID, x.Offset+1)
			require.Equal(t, x, got)
		}
	}
}

func (r *rig) putRange(from, to int) {
	keys := make([]int, to-from)
	for i := range keys {
		keys[i] = from + i
	}
	r.modes[1] = record.KeysHistory
	r.put(1, keys...)
	s, err := r.flush(FlushBytes)
	require.NoError(r.t, err)
	require.NoError(r.t, r.verify(&s))
	require.True(r.t, r.m.Apply(&s, 1, r.end()))
}

func TestALookupFindsKeysInEverySection(t *testing.T) {
	r := newRig(t, 0)
	r.putRange(0, 2*blockRows*sectionBlocks+1)
	rows, reader := rowsOf(r.log), new(KeyReader).Open(r.Store, &r.m.Runs[0].Keys)
	slices.SortFunc(rows, func(a, b KeyRow) int { return a.compare(&b) })
	for _, x := range rows {
		_, hasEarlier := reader.Last(x.KeyID, x.Offset)
		got, _ := reader.Last(x.KeyID, math.MaxUint64)
		require.True(t, got == x && !hasEarlier && *reader.Seek(x.KeyID, 0) == x)
	}
	require.Nil(t, reader.Next())
	require.Less(t, r.KeyMemory(), int64(3*len(rows)))
}

// withKeyFile returns a restarted store in which the first run's key file has other contents.
func (r *rig) withKeyFile(data []byte) *Store {
	f, err := r.disk.OpenReadWrite(r.Path(r.m.Runs[0].Keys))
	require.NoError(r.t, err)
	_, err = f.WriteAt(data, 0)
	require.NoError(r.t, errors.Join(err, f.Truncate(int64(len(data))), f.Close()))
	s, err := Open(r.disk, "data")
	require.NoError(r.t, err)
	return s
}

func TestEveryCorruptByteOfAKeyFileIsAnErrorUntilItsRebuild(t *testing.T) {
	r := newRig(t, 0)
	r.putRange(0, 20)
	intact, err := vfs.ReadFile(r.disk, r.Path(r.m.Runs[0].Keys))
	require.NoError(t, err)
	want := rowsOf(r.log)[7]
	for i := range intact {
		data := slices.Clone(intact)
		data[i] ^= 1 << (i % 8)
		r.Store = r.withKeyFile(data)
		reader := new(KeyReader).Open(r.Store, &r.m.Runs[0].Keys)
		reader.Last(want.KeyID, 99)
		require.Error(t, reader.Err, "byte %d", i)
	}
	r.commit(r.Merge(r.task(), r.m.Runs, func(manifest.File) bool { return true }))
	got, _ := new(KeyReader).Open(r.Store, &r.m.Runs[0].Keys).Last(want.KeyID, 99)
	require.Equal(t, want, got)
}

func TestARewriteKeepsAKeyFileUnlessItHasDeletedRows(t *testing.T) {
	r := newRig(t, 0)
	r.write(2, 5, 100)
	r.putRange(0, 20)
	before := r.m.Runs[0].Keys
	r.floors[2] = r.end()
	r.commit(r.Merge(r.task(), r.m.Runs, never))
	require.Equal(t, before, r.m.Runs[0].Keys)

	r.floors[1] = r.end() - 1
	s, err := r.Merge(r.task(), r.m.Runs, never)
	require.NoError(t, err)
	require.Less(t, s.Output[0].Keys.Size, before.Size/2)
	s.Output[0].Keys = manifest.File{}
	require.ErrorIs(t, r.verify(&s), ErrMismatch)
}

// FuzzKeyFile gives a block and a table their right checksums, so that the parsers see them.
func FuzzKeyFile(f *testing.F) {
	first := KeyRow{KeyID: KeyID{Topic: 1}}
	f.Add(appendKeyRow(nil, &first, new(KeyRow)), append([]byte{lineBytes}, bytes.Repeat([]byte{0xff}, lineBytes)...), []byte{})
	f.Fuzz(func(t *testing.T, block, filter, fences []byte) {
		r := newRig(t, 0)
		w := keyWriter{writer: &writer{Task: r.task(), s: r.Store}}
		w.tables = append(appendFence(nil, w.put(first, slices.Concat(filter, appendFence(nil, w.put(first, block)), fences))), fences...)
		file := w.close()
		_, _ = r.scanKeys(r.task(), keySource{file: file}, 0, func(*KeyRow) {})
		got, ok := new(KeyReader).Open(r.Store, &file).Last(first.KeyID, 9)
		require.True(t, !ok || got.KeyID == first.KeyID)
	})
}

// BenchmarkLookup looks for keys in the oldest of many runs with 2,000 keys each, in the page cache.
func BenchmarkLookup(b *testing.B) {
	for _, runs := range []int{10, 100, 1000} {
		b.Run(fmt.Sprint(runs, "-runs"), func(b *testing.B) {
			r := newRig(b, 0)
			var err error
			r.Store, err = Open(vfs.OS{}, b.TempDir())
			require.NoError(b, err)
			for i := range runs {
				r.putRange(i*2000, (i+1)*2000)
			}
			var reader KeyReader
			for rows := rowsOf(r.log[:1]); b.Loop(); {
				id := rows[r.random.IntN(len(rows))].KeyID
				for i, ok := runs-1, false; !ok; i-- {
					_, ok = reader.Open(r.Store, &r.m.Runs[i].Keys).Last(id, math.MaxUint64)
				}
			}
		})
	}
}

func TestOnlyTopicsWithKeysPayForTheKeyFile(t *testing.T) {
	r := newRig(t, 0)
	r.write(2, 500, 16)
	r.putRange(0, 2000)
	run, u := &r.m.Runs[0], r.Measure(r.m.Runs, r.rule)
	require.InEpsilon(t, r.m.Runs.Size(), u.Topics[1]+u.Topics[2], 0.01)
	require.Greater(t, u.Topics[1], run.Keys.Size)
	r.floors[2] = r.end()
	require.Zero(t, r.KeysCost(run, r.rule, 1), "a rewrite keeps the file")
	r.floors[1] = r.end() - 1000
	s, err := r.Merge(r.task(), r.m.Runs, never)
	require.NoError(t, err)
	require.GreaterOrEqual(t, r.KeysCost(run, r.rule, 1), s.Output[0].Keys.Size)
	r.floors[1], r.modes[1] = math.MaxUint64, record.NoKeys
	require.Zero(t, r.KeysCost(run, r.rule, 1), "no row is left")
}

// BenchmarkReadByKey finds and reads one of 200,000 records, each from a batch of its own. They do not fit in the cache of chunks.
func BenchmarkReadByKey(b *testing.B) {
	r := newRig(b, 0)
	var err error
	r.Store, err = Open(vfs.OS{}, b.TempDir())
	require.NoError(b, err)
	r.modes[1] = record.KeysHistory
	for i := range 200_000 {
		r.put(1, i)
		rec, _, _ := record.Cut(r.log[i].Records)
		value := fmt.Sprintf("%x", []uint64{r.random.Uint64(), r.random.Uint64(), r.random.Uint64(), r.random.Uint64(), r.random.Uint64()})
		r.log[i].Records, r.log[i].Done = record.AppendToBatch(nil, record.AppendHeader(rec, "v", value)), ""
	}
	r.commit(r.flush(FlushBytes))
	var reader KeyReader
	rows := rowsOf(r.log)
	r.log = nil
	for b.ReportAllocs(); b.Loop(); {
		x, _ := reader.Open(r.Store, &r.m.Runs[0].Keys).Last(rows[r.random.IntN(len(rows))].KeyID, math.MaxUint64)
		got, err := r.Read(r.m.Runs, 1, x.Offset, 0)
		require.True(b, err == nil && got[0].Has(x.Offset))
	}
}
