package commitlog_test

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// On a full disk the offset index grows in memory, by any number of files, and records stay
// readable. When there is space again, the log writes the missing records. Meanwhile
// SyncOffsets refuses, since a checkpoint must not cover unwritten records.
func TestOffsetIndexOnAFullDisk(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Create, faultfs.Write} {
		for n := int64(1); ; n++ {
			var on faultfs.Switch
			mem := memfs.New()
			var fatal []error
			action := faultfs.Fail(syscall.ENOSPC)
			if kind == faultfs.Write && n%2 == 0 {
				action = faultfs.Short(20, syscall.ENOSPC)
			}
			hit := false
			from := faultfs.From(n)
			l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, faultfs.Is(kind), faultfs.Name("*.off"), func(op faultfs.Op) bool {
				m := from(op)
				hit = hit || m
				return m
			}), action)), &fatal)
			want := entries(1, 40, 1, 60)
			require.NoError(t, l.Append(want))
			all := batches(want, 0, 1)
			on.Set(true)
			for i := range all {
				require.NoError(t, l.Publish(all[i:i+1]))
				require.Equal(t, all[i].FirstOffset+uint64(all[i].Count), l.Visible())
			}
			requireOffsets(t, l, all)
			if !hit {
				require.NoError(t, l.SyncOffsets())
				require.NoError(t, l.Close())
				require.Greater(t, n, int64(3), kind)
				break
			}
			var full *commitlog.NoSpaceError
			require.ErrorAs(t, l.SyncOffsets(), &full, fmt.Sprint(kind, n))
			on.Set(false)
			require.NoError(t, l.SyncOffsets())
			requireOffsets(t, l, all)
			require.Empty(t, fatal)
			l = open(t, smallOptions(mem.Crash(uint64(n))))
			requireOffsets(t, l, all)
			require.Equal(t, uint64(len(all)), l.Stats().OffsetBatches)
			require.NoError(t, l.Close())
		}
	}
}

// Rewind works although a part of the index was never written.
func TestRewindOnAFullDisk(t *testing.T) {
	var on faultfs.Switch
	mem := memfs.New()
	var fatal []error
	l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, faultfs.Is(faultfs.Create, faultfs.Write), faultfs.Name("*.off")), faultfs.Fail(syscall.ENOSPC))), &fatal)
	want := entries(1, 40, 1, 60)
	require.NoError(t, l.Append(want))
	all := batches(want, 0, 1)
	for i := range all {
		on.Set(i >= 10)
		require.NoError(t, l.Publish(all[i:i+1]))
	}
	next := all[8].FirstOffset
	require.NoError(t, l.Rewind(next))
	require.Equal(t, next, l.Visible())
	require.NoError(t, l.Publish(all))
	requireOffsets(t, l, all)
	on.Set(false)
	require.NoError(t, l.SyncOffsets())
	require.NoError(t, l.Close())
	l = open(t, smallOptions(mem))
	requireOffsets(t, l, all)
	require.NoError(t, l.Close())
	require.Empty(t, fatal)
}

// On a full disk SetStart is refused and changes nothing. DropSpare frees space for it.
func TestSetStartOnAFullDisk(t *testing.T) {
	q, err := faultfs.NewQuota(memfs.New(), dir, 1<<20)
	require.NoError(t, err)
	l := open(t, smallOptions(q))
	want := entries(1, 60, 1, 60)
	for i := range want { // one by one, so that a spare is preallocated
		require.NoError(t, l.Append(want[i:i+1]))
		if l.Stats().Spare && i > 40 {
			break
		}
	}
	require.True(t, l.Stats().Spare)
	have, used := l.Last(), q.Used()
	q.Outside(1 << 20)
	start := commitlog.Start{Index: 30, Term: 1, Offset: 30}
	var full *commitlog.NoSpaceError
	require.ErrorAs(t, l.SetStart(start), &full)
	require.Equal(t, uint64(1), l.First())
	q.Outside(1<<20 - used) // no space is left, except what the spare takes
	require.ErrorAs(t, l.SetStart(start), &full)
	require.NoError(t, l.DropSpare())
	require.NoError(t, l.SetStart(start))
	require.Equal(t, uint64(31), l.First())
	require.Less(t, q.Used(), used)
	requireEntries(t, l, want[30:have])
	require.NoError(t, l.Close())
}

// requireOffsets checks that every batch is readable by its offset.
func requireOffsets(t *testing.T, l *commitlog.Log, want []commitlog.Applied) {
	t.Helper()
	require.Equal(t, want[len(want)-1].FirstOffset+uint64(want[len(want)-1].Count), l.Visible())
	for _, b := range want {
		got, err := l.Read(b.FirstOffset, 1)
		require.NoError(t, err)
		require.Equal(t, b.FirstOffset, got[0].FirstOffset)
		require.Equal(t, b.Count, got[0].Count)
	}
}

// If the directory has no space for a segment's name, the append that needs it is refused.
// The next one succeeds when there is space.
func TestRollOnAFullDisk(t *testing.T) {
	var on faultfs.Switch
	mem := memfs.New()
	var fatal []error
	l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, faultfs.Is(faultfs.Rename)), faultfs.Fail(syscall.ENOSPC))), &fatal)
	want := entries(1, 60, 1, 60)
	refused := 0
	for i := range want {
		on.Set(true)
		var full *commitlog.NoSpaceError
		err := l.Append(want[i : i+1])
		if err != nil {
			require.ErrorAs(t, err, &full)
			require.Equal(t, uint64(i), l.Last())
			refused++
			on.Set(false)
			require.NoError(t, l.Append(want[i:i+1]))
		}
	}
	require.Greater(t, refused, 2)
	requireEntries(t, l, want)
	require.NoError(t, l.Close())
	requireEntries(t, open(t, smallOptions(mem.Crash(1))), want)
	require.Empty(t, fatal)
}

// partialAllocFS behaves like a full ext4 filesystem: a refused allocation keeps the blocks that fitted.
type partialAllocFS struct {
	vfs.FS
	isFull  bool
	refused int
}

type partialAllocFile struct {
	vfs.File
	disk *partialAllocFS
}

func (d *partialAllocFS) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return partialAllocFile{f, d}, err
}

func (d *partialAllocFS) Free(string) (uint64, error) { return 0, nil }

func (f partialAllocFile) Allocate(size int64) error {
	if !f.disk.isFull {
		return f.File.Allocate(size)
	}
	f.disk.refused++
	return errors.Join(f.File.Allocate(size/2), syscall.ENOSPC)
}

func TestARefusedSpareTakesNoSpace(t *testing.T) {
	disk := &partialAllocFS{FS: memfs.New()}
	options := smallOptions(disk)
	options.SegmentBytes = 4096
	l := open(t, options)
	all := entries(1, 30, 1, 60)
	for i := range all {
		require.NoError(t, l.Append(all[i:i+1]))
		disk.isFull = true
	}
	require.Equal(t, 1, disk.refused)
	names, err := disk.List(options.Dir)
	require.NoError(t, err)
	spare := names[slices.IndexFunc(names, func(name string) bool { return path.Ext(name) == ".free" })]
	info, err := disk.Stat(path.Join(options.Dir, spare))
	require.NoError(t, err)
	require.Zero(t, info.Size)
}

// A log opens on a full disk, after a stop and after a kill in the middle of its work. It
// is readable, and takes entries in the space that it has preallocated.
func TestOpenOnAFullDisk(t *testing.T) {
	mem := memfs.New()
	l := open(t, smallOptions(mem))
	want := entries(1, 40, 1, 60)
	for i := range want {
		require.NoError(t, l.Append(want[i:i+1]))
		require.NoError(t, l.Publish(batches(want[i:i+1], uint64(i), 1)))
		var fatal []error
		full := openFaulty(t, faultfs.Wrap(mem.Kill(), faultfs.When(
			faultfs.Is(faultfs.Create, faultfs.Allocate, faultfs.Rename), faultfs.Fail(syscall.ENOSPC))), &fatal)
		requireEntries(t, full, want[:i+1])
		requireOffsets(t, full, batches(want[:i+1], 0, 1))
		for next := uint64(i + 2); ; next++ {
			err := full.Append(entries(next, next, 1, 60))
			if err != nil {
				var noSpace *commitlog.NoSpaceError
				require.ErrorAs(t, err, &noSpace)
				break
			}
			require.Less(t, next, uint64(i+100))
		}
		require.Empty(t, fatal)
		require.NoError(t, full.Close())
	}
}
