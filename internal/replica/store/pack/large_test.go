package pack

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// largeBatch returns the records of a batch with one record of about that size. Its first noisy bytes do not compress.
func largeBatch(size, noisy int) []byte {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value[:noisy])
	return record.AppendToBatch(nil, protowire.AppendBytes(protowire.AppendTag(nil, record.FieldValue, protowire.BytesType), value))
}

func (r *rig) writeLarge(topic uint64, records []byte) {
	r.write(topic, 1, 1)
	r.log[len(r.log)-1].Records = records
}

func (r *rig) flushAll() {
	for r.m.Packed < r.end() {
		r.commit(r.flush(FlushBytes))
	}
}

// requireRetained does not print the records, which have megabytes.
func (r *rig) requireRetained() {
	r.t.Helper()
	all, err := r.scan()
	require.NoError(r.t, err)
	require.True(r.t, slices.Equal(r.retained(r.log), singles(all)))
}

// largeChunks returns the chunks above 1 MiB.
func (r *rig) largeChunks() (all []Chunk) {
	for i := range r.m.Runs {
		for k, err := range r.AllChunks(&r.m.Runs[i]) {
			require.NoError(r.t, err)
			if record.IsLarge(int(k.Raw)) {
				require.True(r.t, k.IsLarge(), "a large record shares its chunk: %+v", k)
				all = append(all, *k)
			}
		}
	}
	return all
}

func TestALargeRecordKeepsAChunkOfItsOwnThroughAllTasks(t *testing.T) {
	r := newRig(t, 1)
	r.modes[2] = record.KeysHistory
	for topic, size := range []int{1: record.MaxLargeBytes, 2: record.MaxProduceBatch} {
		if size == 0 {
			continue
		}
		for range 2 {
			r.write(uint64(topic), 2, 10)
			r.writeLarge(uint64(topic), largeBatch(size, 1<<20)) // at the offsets 2 and 5
		}
		r.write(uint64(topic), 2, 10)
		r.flushAll()
	}
	require.Len(t, r.largeChunks(), 4)
	r.requireRetained()

	r.m.Erase(&manifest.Erase{Topic: 1, Ranges: []manifest.Range{{From: 1, To: 3}}}, 1, r.end())
	merged, err := r.Merge(r.task(), r.m.Runs, never)
	r.verifyBuilt(merged)
	r.commit(merged, err)
	require.Len(t, r.largeChunks(), 3, "the erased one has left the files")
	r.requireRetained()

	// These are the steps of a scrub, and of the salvage of a pack without an index.
	carved := 0
	for _, f := range r.m.Runs[0].Packs {
		require.NoError(t, r.Check(f))
		found, err := r.Carve(f)
		require.NoError(t, err)
		for _, k := range found {
			carved += int(k.Count)
		}
	}
	require.EqualValues(t, r.end(), carved)
}

func TestALargeRecordEntersNoCache(t *testing.T) {
	r := newRig(t, 1)
	r.write(1, 1, 10)
	r.writeLarge(1, largeBatch(2<<20, 0))
	r.flushAll()
	for _, maxBytes := range []int{0, 0, 3 << 20, 3 << 20} { // a chunk is cached at its second read
		got, err := r.ReadInto(r.m.Runs, 1, 1, maxBytes, func(n int) []byte { return make([]byte, n) })
		require.NoError(t, err)
		require.True(t, slices.Equal(r.log[1].Records, got[0].Records))
		require.Zero(t, r.chunks.items.Len())
	}
	got, err := r.Read(r.m.Runs, 1, 0, 1<<20)
	require.NoError(t, err)
	require.Len(t, got, 1, "the next record exceeds the limit")
	require.Less(t, r.chunks.bytes, int64(chunkBytes))
}

// The pack is corrupt, so only the index can have given the result.
func TestASearchDoesNotReadALargeRecord(t *testing.T) {
	r := newRig(t, 1)
	r.writeLarge(1, largeBatch(2<<20, 0))
	r.flushAll()
	r.corrupt(r.m.Runs[0].Packs[0])
	want := r.log[0]
	found, err := r.Find(r.m.Runs, 1, 0, want.Timestamp)
	require.NoError(t, err)
	want.Records, want.Index, want.Done = nil, 0, ""
	require.Equal(t, want, *found)
	found, err = r.Find(r.m.Runs, 1, 0, want.Timestamp+1)
	require.NoError(t, err)
	require.Nil(t, found)
}

func TestAPipelineHoldsOneLargeRecordAtATime(t *testing.T) {
	var finished []int
	p := newPipeline(&Task{Cores: func() int { return maxCores }}, func(*group[int]) {}, func(n *int) { finished = append(finished, *n) })
	defer p.stop()
	large := make([]byte, 2<<20)
	for n := 0; n < 10; n += 2 {
		p.add(n, groupBytes)
		p.keep(large)
		p.add(n+1, int64(len(large)))
		require.Len(t, finished, n+2)
		for _, g := range append(p.free, p.open) {
			require.Less(t, cap(g.in), len(large))
		}
	}
	require.True(t, slices.IsSorted(finished))
}

func liveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestAScannerKeepsItsMemoryWithAHundredTopicsOfLargeRecords(t *testing.T) {
	suite.Join(t, "heavy")
	r := newRig(t, 1)
	large := largeBatch(record.MaxLargeBytes, 0)
	for topic := range uint64(100) {
		r.write(1+topic, 1, 10)
	}
	for topic := range uint64(100) {
		r.writeLarge(1+topic, large)
	}
	flushed, err := r.flush(FlushBytes)
	require.NoError(t, err)
	require.Equal(t, r.end(), flushed.To, "records that compress well make no small runs")

	before := liveBytes()
	sc, err := r.Scan(&flushed.Output[0], func(uint64) record.Position { return 0 })
	require.NoError(t, err)
	for i := range r.log {
		b, err := sc.Next()
		require.NoError(t, err)
		require.Equal(t, r.log[i].Position, b.Position)
		require.Len(t, b.Records, len(r.log[i].Records))
		if i%20 == 19 {
			require.Less(t, liveBytes()-before, int64(scanBytes))
		}
	}
}

// Each frame needs more than half of the cache, and its ranges arrive up to a second apart.
func TestReadersOfLargeFramesDoNotEvictEachOther(t *testing.T) {
	withRanges(t, 16, func(t *testing.T, r *rangeRig) {
		r.memory.SetFault(func(ctx context.Context, _, _ string, effect func() error) error {
			r.mu.Lock()
			r.requests++
			delay := time.Duration(r.requests%4) * 300 * time.Millisecond
			r.mu.Unlock()
			return errors.Join(wait.Sleep(ctx, delay), effect())
		})
		var wg sync.WaitGroup
		for file := range r.files {
			wg.Go(func() {
				_, err := Await(t.Context(), MaxWait, func() (any, error) { return nil, r.check(file, 1, 8*rangeBytes, false) })
				assert.NoError(t, err)
			})
		}
		wg.Wait()
		require.Equal(t, 2*9, r.requests, "each range is fetched once")
	})
}
