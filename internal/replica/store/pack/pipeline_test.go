package pack

import (
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// writeMixed appends to three large topics and many small ones.
func (r *rig) writeMixed(batches int) {
	for i := range batches {
		if i%4 == 0 {
			r.write(1+r.random.Uint64N(3), 1+r.random.IntN(80), r.random.IntN(300))
		} else {
			r.write(4+r.random.Uint64N(500), 1, r.random.IntN(300))
		}
	}
}

// history returns the swaps of flushes that end early, a merge and two rewrites. They have the hashes of all files.
func (r *rig) history() (swaps []manifest.Swap) {
	commit := func(s manifest.Swap, err error) {
		r.verifyBuilt(s)
		r.commit(s, err)
		swaps = append(swaps, s)
	}
	r.modes[2] = record.KeysNewest
	r.pins[3] = 5
	r.writeMixed(2000)
	for r.m.Packed < r.end() {
		r.splits = len(swaps) > 0
		r.compresses = len(swaps) > 0
		commit(r.flush(450 << 10))
	}
	require.Greater(r.t, len(swaps), 1)
	r.floors[3] = r.end() / 2
	r.floors[9] = r.end()
	commit(r.Merge(r.task(), r.m.Runs, func(f manifest.File) bool { return f.Topic == 1 }))
	r.m.Erase(&manifest.Erase{Topic: 1, Ranges: []manifest.Range{{From: 7, To: 9}}}, 1, r.end())
	commit(r.Merge(r.task(), r.m.Runs, never))
	task := r.task()
	task.WithTimestamps = true
	commit(r.Merge(task, r.m.Runs, never))
	return swaps
}

func TestAnyNumberOfCoresWritesTheSameFiles(t *testing.T) {
	serial := newRig(t, 1)
	serial.cores = nil
	want := serial.history()
	calls := 0
	changing := func() int {
		calls++
		return 1 + calls%4
	}
	for _, cores := range []func() int{func() int { return 2 }, func() int { return 64 }, changing} {
		r := newRig(t, 1)
		r.cores = cores
		require.Equal(t, want, r.history())
	}
}

func TestAPipelineKeepsTheOrderAndBoundsItsWork(t *testing.T) {
	for cores, want := range map[int]int64{1: 1, 2: 2 + spareGroups, 1000: maxCores + spareGroups} {
		testutil.Bubble(t, func(t *testing.T) {
			var begun atomic.Int64
			var finished, most int64
			p := newPipeline(&Task{Cores: func() int { return cores }}, func(g *group[int64]) {
				for _, n := range g.items {
					begun.Add(1)
					time.Sleep(time.Duration(100 - n))
				}
			}, func(n *int64) {
				require.Equal(t, finished, *n)
				most = max(most, begun.Load()-finished)
				finished++
			})
			for n := range int64(50) {
				p.add(n, groupBytes)
			}
			p.drain()
			require.EqualValues(t, 50, finished)
			require.Equal(t, want, most)
		})
	}
}

// The bubble fails the test if a goroutine hangs.
func TestAFailureEndsAParallelTaskOrChangesNothing(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		attempt := func(fails faultfs.Predicate, steps int) (_ manifest.Runs, err error) {
			r := newRig(t, 1)
			r.fs = faultfs.Wrap(r.disk, faultfs.When(fails, faultfs.Fail(syscall.EIO)))
			defer func() {
				for name, isAbandoned := range r.temps {
					require.True(t, isAbandoned, name)
				}
			}()
			for i := range 240 {
				r.write(uint64(1+i%120), 1, 20)
			}
			task := r.task()
			task.Pace = func() error {
				steps--
				if steps == 0 {
					return syscall.EIO
				}
				return nil
			}
			var runs manifest.Runs
			for _, from := range []record.Position{0, 120} {
				s, err := r.Flush(task, r.batches(from, from+120), from, from+120, FlushBytes)
				if err != nil {
					return nil, err
				}
				runs = append(runs, s.Output...)
			}
			s, err := r.Merge(task, runs, never)
			if err != nil {
				return nil, err
			}
			return s.Output, r.Verify(task, runs, r.batches(0, 0), s.Output)
		}
		var operations int64
		want, err := attempt(func(faultfs.Op) bool {
			operations++
			return false
		}, 0)
		require.NoError(t, err)
		for n := range operations {
			if got, err := attempt(faultfs.Nth(n+1), 0); err == nil {
				require.Equal(t, want, got)
			} else {
				require.ErrorContains(t, err, syscall.EIO.Error())
			}
		}
		for steps := 1; steps < 800; steps += 41 {
			_, err := attempt(faultfs.Any(), steps)
			require.ErrorIs(t, err, syscall.EIO)
		}
	})
}

func (r *rig) corrupt(f manifest.File) {
	data, err := vfs.ReadFile(r.disk, r.path(Name(f)))
	require.NoError(r.t, err)
	data[len(data)-1]++
	require.NoError(r.t, vfs.WriteFileAtomic(r.disk, r.path(Name(f)), data))
}

func TestVerifyFindsTheCorruptSideOfACopiedFrame(t *testing.T) {
	for _, side := range []string{"both", "input", "output"} {
		r := newRig(t, 1)
		r.write(1, 2, 30)
		r.commit(r.flush(FlushBytes))
		input := r.m.Runs[0].Packs[0]
		if side == "both" {
			r.corrupt(input)
		}
		task := r.task()
		s, err := r.Merge(task, r.m.Runs, never)
		require.NoError(t, err)
		output := s.Output[0].Packs[0]
		switch side {
		case "input":
			r.corrupt(input)
		case "output":
			r.corrupt(output)
		}
		require.ErrorAs(t, r.VerifyBuilt(task, r.m.Runs, s.Output), new(*commitlog.CorruptError), side)
		require.Equal(t, side != "output", r.IsCorrupt(input), side)
		require.Equal(t, side != "input", r.IsCorrupt(output), side)
	}
}

func TestVerifyBuiltRefusesOtherRecords(t *testing.T) {
	r := newRig(t, 1)
	for range 3 {
		r.write(1, 1, 10)
		r.log[len(r.log)-1].Timestamp = 1
		r.commit(r.flush(FlushBytes))
	}
	task := r.task()
	s, err := r.Merge(task, slices.Delete(slices.Clone(r.m.Runs), 1, 2), never)
	require.NoError(t, err)
	require.ErrorIs(t, r.VerifyBuilt(task, r.m.Runs, s.Output), ErrMismatch, "the merge has overlooked a chunk")

	r.log[0].Records = record.AppendToBatch(nil, []byte("other"))
	s, err = r.Flush(task, r.batches(0, 1), 0, 1, FlushBytes)
	require.NoError(t, err)
	require.NoError(t, r.VerifyBuilt(task, nil, s.Output))
	require.ErrorIs(t, r.VerifyBuilt(task, nil, r.m.Runs[:1]), ErrMismatch)
	require.ErrorIs(t, r.Verify(task, r.m.Runs[:1], r.batches(0, 0), s.Output), ErrMismatch, "an equal span is no copy")
}

// BenchmarkUrgentMerge builds and verifies a merge of small chunks on as many cores as -cpu allows.
func BenchmarkUrgentMerge(b *testing.B) {
	for _, topics := range []int{1000, 100_000} {
		b.Run(fmt.Sprint("topics=", topics), func(b *testing.B) {
			const runs, batches = 16, 12_500
			r := newRig(b, 1)
			r.cores = func() int { return runtime.GOMAXPROCS(0) }
			for i := range runs * batches {
				r.write(uint64(1+i%topics), 8, 32)
				if (i+1)%batches == 0 {
					r.commit(r.flush(FlushBytes))
				}
			}
			b.SetBytes(int64(len(r.log) * len(r.log[0].Records)))
			for b.Loop() {
				task := r.task()
				task.PackBytes = 64 << 20
				s, err := r.Merge(task, r.m.Runs, never)
				require.NoError(b, err)
				require.NoError(b, r.VerifyBuilt(task, r.m.Runs, s.Output))
			}
		})
	}
}
