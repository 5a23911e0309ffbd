package requestid

import (
	"bytes"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

const day = 24 * time.Hour

func keyOf(i int) (key record.Key) {
	le.PutUint32(key[12:], uint32(i))
	return key
}

// fill adds the ids [from, to).
func (t *Table) fill(principal uint64, from, to int, limit uint32) {
	for i := from; i < to; i++ {
		t.Add(principal, keyOf(i), Original{record.Offset(i), ^uint32(i)}, limit)
	}
}

func (t *Table) has(i int) bool {
	o, known := t.Find(keyOf(i))
	return known && o == Original{record.Offset(i), ^uint32(i)}
}

func collect(t testing.TB, rows table.Rows) (all [][]byte) {
	require.NoError(t, rows(func(b []byte) error { all = append(all, slices.Clone(b)); return nil }))
	return all
}

// naive is a second table: each principal's ids, oldest first.
type naive struct {
	ids   [5][]int
	dates []time.Duration // by id
	now   time.Duration
}

func (n *naive) evict(limit uint32) bool {
	total, largest := 0, 0
	for p, ids := range n.ids {
		total += len(ids)
		if len(ids) > len(n.ids[largest]) {
			largest = p
		}
	}
	if total > int(limit) {
		n.ids[largest] = n.ids[largest][1:]
	}
	return total > int(limit)
}

func (n *naive) tick(added int, elapsed time.Duration, limit uint32) {
	n.now += elapsed
	n.dates = append(n.dates, slices.Repeat([]time.Duration{n.now}, added-len(n.dates))...)
	for p := range n.ids {
		n.ids[p] = slices.DeleteFunc(n.ids[p], func(i int) bool { return n.now-n.dates[i] >= day })
	}
	for more := true; more; {
		more = n.evict(limit)
	}
}

func TestAgainstANaiveTable(t *testing.T) {
	for seed := range uint64(12) {
		rng, got, want := rand.New(rand.NewPCG(seed, 0)), New(), new(naive)
		scale, added := 2<<seed, 0
		limit := uint32(4 * scale)
		for range 80 {
			before, snapshot := collect(t, got.Snapshot()), got.Snapshot()
			switch k := rng.IntN(20); {
			case k == 0:
				limit = uint32(rng.IntN(8 * scale))
			case k < 3:
				loaded := New()
				require.NoError(t, snapshot(loaded.Loader()))
				require.Equal(t, got.Sum(), loaded.Sum())
				require.Equal(t, got.Status(limit, day), loaded.Status(limit, day))
				require.Equal(t, before, collect(t, loaded.Snapshot()))
				got = loaded
			case k < 9:
				elapsed := time.Duration(rng.IntN(8)) * time.Hour
				got.Tick(got.ticks+1, elapsed, limit, day)
				got.Tick(got.ticks, day, limit, day) // a deposed leader's
				want.tick(added, elapsed, limit)
			default:
				for range rng.IntN(scale) {
					p := rng.IntN(1 + k%len(want.ids))
					got.fill(uint64(p), added, added+1, limit)
					want.ids[p], added = append(want.ids[p], added), added+1
					want.evict(limit)
				}
			}
			held := slices.Concat(want.ids[:]...)
			require.Equal(t, len(held), got.Len(), "seed %d", seed)
			require.False(t, slices.ContainsFunc(held, func(i int) bool { return !got.has(i) }), "seed %d", seed)
			i := rng.IntN(added + 1)
			require.Equal(t, slices.Contains(held, i), got.has(i))
			require.Equal(t, before, collect(t, snapshot), "a snapshot does not change")
		}
	}
}

// M1
func TestLoweredLimitsTakeSeveralTicks(t *testing.T) {
	for limit, age := range map[uint32]time.Duration{0: day, Max: time.Second} {
		ids := New()
		ids.fill(1, 0, maxRemovals+10, Max)
		ids.Tick(1, 0, Max, day)
		ids.Tick(2, time.Second, limit, age)
		require.Equal(t, 10, ids.Len())
		require.True(t, ids.Status(limit, age).IsTickDue(0))
		ids.Tick(3, 0, limit, age)
		require.Zero(t, ids.Len())
	}
}

// M2
func TestASnapshotFindsAChangedID(t *testing.T) {
	ids := New()
	ids.fill(1, 0, 10, Max)
	ids.blocks.at(3).offset++
	require.ErrorIs(t, ids.Snapshot()(func([]byte) error { return nil }), table.ErrCorrupt)
}

// M3
func TestABusyPrincipalShortensOnlyItsOwnWindow(t *testing.T) {
	const limit = 1000
	ids := New()
	ids.fill(1, 0, limit/2, limit)
	require.Equal(t, day, ids.Status(limit, day).Window(time.Hour))
	for i := 10; i < 30; i++ {
		ids.fill(2, 100*i, 100*i+100, limit)
		ids.Tick(ids.ticks+1, time.Minute, limit, day)
	}
	require.True(t, ids.has(0))
	require.Equal(t, 5*time.Minute+time.Second, ids.Status(limit, day).Window(time.Second))
	require.Equal(t, day, ids.Status(limit, day).Window(2*day))
	ids.fill(2, 5000, 5501, limit)
	require.Zero(t, ids.Status(limit, day).Window(time.Second))
}

func TestTicksAreRare(t *testing.T) {
	ids := New()
	requireDueAfter := func(d time.Duration) {
		t.Helper()
		require.False(t, ids.Status(Max, day).IsTickDue(d-1))
		require.True(t, ids.Status(Max, day).IsTickDue(d))
	}
	ids.fill(1, 0, 1, Max)
	requireDueAfter(time.Minute)
	ids.Tick(1, 9*day, Max, day)
	requireDueAfter(time.Hour)
	ids.Tick(2, day-5*time.Minute, Max, day)
	requireDueAfter(5 * time.Minute)
	ids.Tick(3, 5*time.Minute, Max, day)
	require.False(t, ids.Status(Max, day).IsTickDue(9*day))
}

func TestPrincipalsAreBounded(t *testing.T) {
	ids := New()
	for i := 1; i <= maxPrincipals+3; i++ {
		ids.fill(uint64(i), i, i+1, Max)
	}
	require.EqualValues(t, 3, ids.principals[Shared].count)
	require.NoError(t, ids.Snapshot()(New().Loader()))
}

// A table that has loaded works, whatever its rows were.
func FuzzLoad(f *testing.F) {
	ids, separator := New(), []byte("|row|")
	for i := range 3 {
		ids.Tick(ids.ticks+1, time.Hour, Max, day)
		ids.fill(uint64(i%2), 2*i, 2*i+2, 5)
	}
	valid := bytes.Join(collect(f, ids.Snapshot()), separator)
	for i := range valid {
		f.Add(slices.Concat(valid[:i], []byte{valid[i] ^ 2}, valid[i+1:]))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		ids := New()
		load := ids.Loader()
		for row := range bytes.SplitSeq(b, separator) {
			if load(row) != nil {
				return
			}
		}
		ids.Status(2, day)
		ids.fill(1, 10, 12, 2)
		ids.Tick(ids.ticks+1, time.Hour, 2, day)
		require.LessOrEqual(t, ids.Status(2, day).IDs, 2)
		collect(t, ids.Snapshot())
	})
}

func heapBytes() float64 {
	var s runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&s)
	return float64(s.HeapAlloc)
}

func BenchmarkFullTable(b *testing.B) {
	const limit = 4_000_000
	before, ids, next := heapBytes(), New(), 0
	add := func() {
		next++
		if !ids.has(next) {
			ids.fill(uint64(next%16), next, next+1, limit)
		}
	}
	for range limit {
		add()
	}
	b.Run("find, add and evict", func(b *testing.B) {
		for b.Loop() {
			add()
		}
		b.ReportMetric((heapBytes()-before)/limit, "B/id")
	})
	for name, step := range map[string]func() error{
		"snapshot": func() error { ids.Snapshot(); return nil },
		"write":    func() error { return table.Write(io.Discard, []table.Section{{Number: 1, Rows: ids.Snapshot()}}) },
		"load":     func() error { return ids.Snapshot()(New().Loader()) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				require.NoError(b, step())
			}
		})
	}
}

func BenchmarkPrincipalsWithOneID(b *testing.B) {
	before, ids := heapBytes(), New()
	for i := 0; b.Loop(); i++ {
		ids.fill(uint64(i), i, i+1, 100_000)
	}
	b.ReportMetric((heapBytes()-before)/float64(ids.Len()), "B/principal")
}
