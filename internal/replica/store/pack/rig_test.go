package pack

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

// rig is a log in memory, and the runs that hold its beginning.
type rig struct {
	*Store
	t      testing.TB
	disk   *memfs.FS
	random *rand.Rand
	m      manifest.Manifest
	log    []Batch
	next   map[uint64]record.Offset
	floors map[uint64]record.Position
	pins   map[uint64]record.Offset // the multiples of this number are pinned
	files  uint64
	cores  func() int
	last   *Task // the newest result of task
	modes  map[uint64]record.KeyMode
	nulls  map[uint64]manifest.Nulls

	splits     bool // tasks split chunks
	compresses bool // tasks get the log's batches compressed
}

func newRig(t testing.TB, seed uint64) *rig {
	disk := memfs.New()
	s, err := Open(disk, "data")
	require.NoError(t, err)
	return &rig{
		Store: s, t: t, disk: disk, random: rand.New(rand.NewPCG(seed, 0)), cores: func() int { return 3 },
		next: map[uint64]record.Offset{}, floors: map[uint64]record.Position{}, pins: map[uint64]record.Offset{}, modes: map[uint64]record.KeyMode{},
	}
}

func (r *rig) end() record.Position {
	if len(r.log) == 0 {
		return 0
	}
	return r.log[len(r.log)-1].PositionAfter()
}

// write appends a batch of records with about that size.
func (r *rig) write(topic uint64, count, size int) {
	n := len(r.log)
	b := Batch{Topic: topic, Index: uint64(n/3 + 1), BytesBefore: r.random.Uint64N(1000), Done: "done"[:n%5]}
	b.First, b.Position, b.Count, b.Timestamp = r.next[topic], r.end(), uint32(count), int64(n+r.random.IntN(9))*1e8
	for range count {
		b.Records = record.AppendToBatch(b.Records, fmt.Appendf(nil, "%0*x", size, r.random.Uint64()))
	}
	r.log, r.next[topic] = append(r.log, b), b.Next()
}

func (r *rig) rule(topic uint64) manifest.Rule {
	rule := manifest.Rule{Floor: r.floors[topic], Erased: r.m.Erasures, Keys: r.modes[topic], KeysSince: uint64(min(r.modes[topic], 1))}
	rule.Nulls = r.nulls[topic]
	if step := r.pins[topic]; step > 0 {
		rule.Pinned = func(within manifest.Range) iter.Seq[manifest.Range] {
			return func(yield func(manifest.Range) bool) {
				for at := (within.From + step - 1) / step * step; at < within.To && yield(manifest.Range{From: at, To: at + 1}); {
					at += step
				}
			}
		}
	}
	return rule
}

func (r *rig) number() manifest.Number {
	r.files++
	return manifest.Number{Term: 1, Counter: r.files}
}

func (r *rig) task() *Task {
	r.last = &Task{Rules: r.rule, Planned: 1, Pace: func() error { return nil }, Cores: r.cores, NextNumber: r.number, PackBytes: 16 << 10}
	r.last.SplitsChunks = r.splits
	return r.last
}

func (r *rig) batches(from, to record.Position) iter.Seq2[*Batch, error] {
	return func(yield func(*Batch, error) bool) {
		for i := range r.log {
			b := &r.log[i]
			if b.Position < from || b.Position >= to {
				continue
			}
			if r.compresses && !b.IsHole() {
				b = compressedBatch(*b)
			}
			if !yield(b, nil) {
				return
			}
		}
	}
}

// logMark ends the frames of the rig's log, so that a test can tell them from those that a task has made. It is an empty
// skippable frame.
const logMark = "\x50\x2a\x4d\x18\x00\x00\x00\x00"

func compressedBatch(b Batch) *Batch {
	frame := append(compressed.Append(nil, b.Records), logMark...)
	b.Compressed = &Compressed{Summary: Summarize(b.Records), Frame: frame, Size: len(b.Records)}
	b.Records = nil
	return &b
}

func (r *rig) flush(maxBytes int64) (manifest.Swap, error) {
	return r.Flush(r.task(), r.batches(r.m.Packed, r.end()), r.m.Packed, r.end(), maxBytes)
}

func (r *rig) verify(s *manifest.Swap) error {
	s.Last = r.number()
	inputs, _, ok := r.m.Inputs(s)
	require.True(r.t, ok)
	return r.Verify(r.task(), inputs, r.batches(s.From, s.To), s.Output)
}

// verifyBuilt is the leader's check of the last task.
func (r *rig) verifyBuilt(s manifest.Swap) {
	s.Last = manifest.Number{Term: 1, Counter: r.files + 1}
	inputs, _, ok := r.m.Inputs(&s)
	require.True(r.t, ok)
	require.NoError(r.t, r.VerifyBuilt(r.last, inputs, s.Output))
}

func (r *rig) commit(s manifest.Swap, err error) {
	r.t.Helper()
	require.NoError(r.t, err)
	require.NoError(r.t, r.verify(&s))
	require.True(r.t, r.m.Apply(&s, 1, r.end()))
	_, err = r.Remove(r.m.Last, r.m.Runs, func(manifest.Number) bool { return true })
	require.NoError(r.t, err)
	require.Equal(r.t, r.m.Runs.Size(), r.Size())
}

func (r *rig) scan() (all []Batch, _ error) {
	for i := range r.m.Runs {
		sc, err := r.Scan(&r.m.Runs[i], func(uint64) record.Position { return 0 })
		for b := new(Batch); err == nil && b != nil; {
			b, err = sc.Next()
			if b != nil {
				all = append(all, *b)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// single is one record with all that a pack keeps about it.
type single struct {
	Span
	index, bytesBefore uint64
	done, value        string
}

func singles(batches []Batch) (all []single) {
	for _, b := range batches {
		for at, rest := b.First, b.Records; at < b.Next(); at++ {
			var value []byte
			value, rest, _ = record.Cut(rest)
			all = append(all, single{Span{Topic: b.Topic, First: at, Position: b.PositionOf(at), Newest: b.Timestamp}, b.Index, b.BytesBefore, b.Done, string(value)})
		}
	}
	return all
}

// retained is a naive filter.
func (r *rig) retained(batches []Batch) (kept []single) {
	for _, s := range singles(batches) {
		if slices.ContainsFunc(r.m.Erasures, func(e manifest.Erasure) bool { return e.Topic == s.Topic && e.From <= s.First && s.First < e.To }) {
			s.value = string(record.Placeholder)
		}
		if step := r.pins[s.Topic]; s.Position < r.m.Packed && (s.Position >= r.floors[s.Topic] || step > 0 && s.First%step == 0) {
			kept = append(kept, s)
		}
	}
	return kept
}

func never(manifest.File) bool { return false }
