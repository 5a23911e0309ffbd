package pack

import (
	"bytes"
	"io"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

func TestRandomTasksKeepExactlyTheRetainedRecords(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(6) {
		r := newRig(t, seed)
		r.pins[1], r.pins[2] = 7, 2
		r.splits = seed%2 == 1
		topic := func() uint64 { return 1 + r.random.Uint64N(1+r.random.Uint64N(3+seed*30)) }
		deleteSome := func() {
			id := topic()
			r.floors[id], r.pins[id] = max(r.floors[id], record.Position(r.random.Uint64N(uint64(r.end())))), 2*r.pins[id]
			id = topic()
			if r.next[id] > 0 {
				at := record.Offset(r.random.Uint64N(uint64(r.next[id])))
				r.m.Erase(&manifest.Erase{Topic: id, Ranges: []manifest.Range{{From: at, To: min(at+3, r.next[id])}}}, 1, r.end())
			}
		}
		for range 16 {
			for range 1 + r.random.IntN(200) {
				r.write(topic(), 1+r.random.IntN(5), r.random.IntN(900))
			}
			s, err := r.flush(r.random.Int64N(1 << 20))
			r.verifyBuilt(s)
			deleteSome() // a follower verifies with a newer state
			r.commit(s, err)
			if n := len(r.m.Runs); n > 0 && r.random.IntN(2) == 0 {
				runs := r.m.Runs[r.random.IntN(n):]
				s, err := r.Merge(r.task(), runs[:1+r.random.IntN(len(runs))], func(f manifest.File) bool { return f.Counter%3 == 0 })
				r.verifyBuilt(s)
				deleteSome()
				r.commit(s, err)
			}
		}
		r.checkReads()
		r.commit(r.Merge(r.task(), r.m.Runs, never))
		all, err := r.scan()
		require.NoError(t, err)
		require.Equal(t, r.retained(r.log), singles(all), "a rewrite leaves nothing deleted")
		require.Zero(t, r.Measure(r.m.Runs, r.rule).Reclaimable())
	}
}

func (r *rig) checkReads() {
	all, err := r.scan()
	require.NoError(r.t, err)
	want := r.retained(r.log)
	require.Equal(r.t, want, r.retained(all))
	stored := singles(all)
	for range 200 {
		s := stored[r.random.IntN(len(stored))]
		got, err := r.Read(r.m.Runs, s.Topic, s.First, r.random.IntN(200_000))
		require.NoError(r.t, err)
		require.Equal(r.t, s.value, singles([]Batch{{Batch: got[0]}})[s.First-got[0].First].value)
		for i := range got[1:] {
			require.Equal(r.t, got[i].Next(), got[i+1].First)
		}
		from := record.Position(r.random.Uint64N(uint64(s.Position) + 1))
		found, err := r.Find(r.m.Runs, s.Topic, from, s.Newest)
		require.NoError(r.t, err)
		require.Equal(r.t, all[slices.IndexFunc(all, func(b Batch) bool { return b.Topic == s.Topic && b.PositionAfter() > from && b.Timestamp >= s.Newest })], *found)
		below, _, err := r.Expired(r.m.Runs, 0, s.Newest, math.MaxInt64)
		require.NoError(r.t, err)
		require.LessOrEqual(r.t, below, s.Position, "no record expires early")
	}
}

func TestVerifyRefusesAnyChange(t *testing.T) {
	for name, change := range map[string]func(r *rig, b *Batch){
		"value":    func(_ *rig, b *Batch) { b.Records = record.AppendToBatch(nil, []byte("other")) },
		"offset":   func(_ *rig, b *Batch) { b.First++ },
		"topic":    func(_ *rig, b *Batch) { b.Topic++ },
		"time":     func(_ *rig, b *Batch) { b.Timestamp++ },
		"entry":    func(_ *rig, b *Batch) { b.Index++ },
		"done":     func(_ *rig, b *Batch) { b.Done = "other" },
		"one lost": func(r *rig, _ *Batch) { r.floors[1] = 1 },
		"all lost": func(r *rig, _ *Batch) { r.floors[1] = 2 },
		"erased":   func(r *rig, _ *Batch) { r.m.Erasures = manifest.Erasures{{Topic: 1, Range: manifest.Range{To: 1}}} },
	} {
		r := newRig(t, 1)
		r.write(1, 1, 10)
		r.write(1, 1, 10)
		own := slices.Clone(r.log)
		change(r, &r.log[1])
		s, err := r.flush(FlushBytes)
		require.NoError(t, err)
		r.log, r.floors, r.m.Erasures = own, nil, nil
		require.ErrorIs(t, r.verify(&s), ErrMismatch, name)
	}
}

func TestNoCorruptByteIsServed(t *testing.T) {
	r := newRig(t, 1)
	for i := range 6 {
		r.write(uint64(1+i%2), 2, 30)
	}
	r.commit(r.flush(FlushBytes))
	for f := range r.m.Runs.Files {
		good, err := vfs.ReadFile(r.disk, r.path(Name(f)))
		require.NoError(t, err)
		for at := range good {
			bad := bytes.Clone(good)
			bad[at] ^= 1 << (at % 8)
			require.NoError(t, vfs.WriteFileAtomic(r.disk, r.path(Name(f)), bad))
			r.Store, err = Open(r.disk, "data")
			require.NoError(t, err)
			if all, err := r.scan(); err == nil { // a frame has unused bits
				require.Equal(t, r.log, all)
			} else {
				require.ErrorAs(t, err, new(*commitlog.CorruptError))
			}
			require.ErrorAs(t, r.CopyTo(io.Discard, f), new(*commitlog.CorruptError))
			require.ErrorIs(t, r.Receive(f, bytes.NewReader(bad)), errWrongHash)
			require.Equal(t, []manifest.File{f}, r.Missing(r.m.Runs))
		}
		require.NoError(t, r.Receive(f, bytes.NewReader(good)))
		require.Empty(t, r.Missing(r.m.Runs))
	}
}

func TestAnIndexThatEndsInZerosIsCorrupt(t *testing.T) {
	r := newRig(t, 1)
	r.write(1, 2, 30)
	r.commit(r.flush(FlushBytes))
	index := r.m.Runs[0].Index
	require.NoError(t, vfs.WriteFileAtomic(r.disk, r.path(Name(index)), make([]byte, index.Size)))
	var err error
	r.Store, err = Open(r.disk, "data")
	require.NoError(t, err)
	_, err = r.Merge(r.task(), r.m.Runs, never)
	require.ErrorAs(t, err, new(*commitlog.CorruptError))
}

func TestAMissingRunHidesNoOther(t *testing.T) {
	r := newRig(t, 1)
	for range 5 {
		r.write(1, 1, 10)
		r.commit(r.flush(FlushBytes))
	}
	require.NoError(t, r.disk.Remove(r.path(Name(r.m.Runs[2].Index))))
	r.blocks.clear()
	for i, b := range r.log {
		if got, err := r.Read(r.m.Runs, 1, b.First, 0); i == 2 {
			require.ErrorIs(t, err, ErrMissing)
		} else {
			require.Equal(t, []record.Batch{b.Batch}, got)
		}
	}
}

func TestScanSortsFiftyThousandTopics(t *testing.T) {
	suite.Join(t, "heavy")
	r := newRig(t, 1)
	for i := range 100_000 {
		r.write(uint64(1+i%50_000), 1, 400) // two exceed a topic's share of the memory
	}
	for r.m.Packed < r.end() {
		r.commit(r.flush(FlushBytes))
	}
	r.commit(r.Merge(r.task(), r.m.Runs, never))
	all, err := r.scan()
	require.NoError(t, err)
	require.True(t, slices.Equal(singles(r.log), singles(all)))
}

func TestThinnedTimesDelayExpiryLittle(t *testing.T) {
	var all, thin times
	for second := range int64(200_000) {
		step := timeStep{record.Position(second + 1), second * 1e9}
		all, thin = append(all, step), append(thin, step)
		if second%10_000 == 9999 {
			thin = thin.thinned()
		}
	}
	require.Less(t, len(thin), 1500)
	require.False(t, slices.ContainsFunc(all, func(step timeStep) bool {
		delay := thin.after(step.end - 1)[0].newest - step.newest
		return delay < 0 || delay > min((200_000*1e9-step.newest)/64, int64(10*time.Minute))
	}))
}

func FuzzChunk(f *testing.F) {
	r, d := newRig(f, 1), new(draft)
	for i := range 3 {
		r.write(1, 2, 5)
		d.add(&r.log[i])
	}
	f.Add(d.take(nil))
	f.Fuzz(func(t *testing.T, raw []byte) {
		batches, span, err := decodeChunk(nil, raw)
		if err != nil {
			return
		}
		var d draft
		for i := range batches {
			d.add(&batches[i])
		}
		require.Equal(t, span, d.Span)
		again, _, err := decodeChunk(nil, d.take(nil))
		require.NoError(t, err)
		require.Equal(t, batches, again)
	})
}

// FuzzIndex gives a run an index with any block, and valid checksums.
func FuzzIndex(f *testing.F) {
	setUp := func(t testing.TB) (*rig, *manifest.Run) {
		r := newRig(t, 1)
		r.write(1, 2, 5)
		r.commit(r.flush(FlushBytes))
		return r, &r.m.Runs[0]
	}
	r, run := setUp(f)
	k, err := r.seek(run, bound{topic: 1})
	require.NoError(f, err)
	f.Add(row.Append(nil, &[]Chunk{*k}, blockFields))
	f.Fuzz(func(t *testing.T, raw []byte) {
		r, run := setUp(t)
		w := r.newWriter(r.task())
		w.run.Packs = run.Packs
		if row.Read(raw, &w.block, blockFields) != nil {
			return
		}
		r.m.Runs, err = w.finish(run.From, run.To)
		require.NoError(t, err)
		r.Measure(r.m.Runs, r.rule)
		if got, _ := r.Read(r.m.Runs, 1, 0, 100); got != nil {
			require.Equal(t, []record.Batch{r.log[0].Batch}, got)
		}
	})
}
