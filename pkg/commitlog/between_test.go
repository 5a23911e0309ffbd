package commitlog_test

import (
	"bytes"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// TruncateSuffix ends the segment that it cuts, so the next entry needs a new segment. On a full disk the call is
// refused before it drops anything.
func TestFullDiskRefusesATruncation(t *testing.T) {
	var full faultfs.Switch
	var fatal []error
	mem := memfs.New()
	l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(full.On, faultfs.Is(faultfs.Allocate, faultfs.Create)), faultfs.Fail(syscall.ENOSPC))), &fatal)
	want := entries(1, 3, 1, 60)
	require.NoError(t, l.Append(want))
	full.Set(true)
	require.False(t, l.Stats().Spare)
	var noSpace *commitlog.NoSpaceError
	require.ErrorAs(t, l.TruncateSuffix(3), &noSpace)
	requireEntries(t, l, want, "a refused truncation drops no entry")
	full.Set(false)
	require.NoError(t, l.TruncateSuffix(3))
	full.Set(true)
	more := entries(3, 4, 2, 60)
	require.NoError(t, l.Append(more), "the truncation has preallocated the next segment")
	requireEntries(t, l, append(want[:2:2], more...))
	require.Empty(t, fatal)
}

// A read during Close returns its record or ErrClosed.
func TestReadsWhileClosing(t *testing.T) {
	for range 300 {
		l, err := commitlog.Open(smallOptions(memfs.New()))
		require.NoError(t, err)
		es := entries(1, 20, 1, 60)
		require.NoError(t, l.Append(es))
		require.NoError(t, l.Publish(batches(es, 0, 1)))
		var wg sync.WaitGroup
		begun := make(chan struct{})
		for i := range 4 {
			wg.Go(func() {
				for n := 0; ; n++ {
					if n == 1 && i == 0 {
						close(begun)
					}
					got, err := l.Read(uint64(n%20), 1)
					if err != nil {
						require.ErrorIs(t, err, commitlog.ErrClosed)
						return
					}
					require.Equal(t, uint64(n%20), got[0].FirstOffset)
					if n%20 == 19 {
						runtime.Gosched() // with few cores, Close would otherwise wait until a reader is preempted
					}
				}
			})
		}
		<-begun
		require.NoError(t, l.Close())
		wg.Wait()
	}
}

// A reader sees the offset index as it is before a rewind or after it, never in between: a
// node serves reads while it restores its newest checkpoint.
func TestReadsWhileRewinding(t *testing.T) {
	mem := memfs.New()
	l := open(t, smallOptions(mem))
	es := entries(1, 18, 1, 60)
	require.NoError(t, l.Append(es))
	require.NoError(t, l.Publish(batches(es, 0, 1)))
	require.NoError(t, l.Close())

	var on faultfs.Switch
	hang := faultfs.NewHang()
	o := smallOptions(faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, faultfs.Is(faultfs.Read), faultfs.Name("*.off"), faultfs.Nth(1)), hang.Act)))
	l = open(t, o)
	t.Cleanup(func() { hang.Release(nil) })
	read := func(off uint64) error {
		got, err := l.Read(off, 1)
		if err == nil && got[0].FirstOffset != off {
			err = fmt.Errorf("record %d instead of %d", got[0].FirstOffset, off)
		}
		return err
	}
	on.Set(true)
	rewound := make(chan error)
	go func() { rewound <- l.Rewind(13) }() // offset 13 is in the newest sealed file, which Rewind has to load
	<-hang.Entered()
	for off := range uint64(18) {
		require.NoError(t, read(off), "offset %d during the rewind", off)
	}
	hang.Release(nil)
	require.NoError(t, <-rewound)
	require.Equal(t, uint64(13), l.Visible())
	for off := range uint64(13) {
		require.NoError(t, read(off))
	}
	var out *commitlog.OutOfRangeError
	require.ErrorAs(t, read(13), &out)
	require.NoError(t, l.Publish(batches(es[13:], 13, 1)))
	require.NoError(t, read(17))
}

// truncateHookFS is a filesystem that runs a callback after it has truncated a file.
type truncateHookFS struct {
	vfs.FS
	afterTruncate func()
}

type truncateHookFile struct {
	vfs.File
	afterTruncate func()
}

func (t truncateHookFS) OpenReadWrite(name string) (vfs.File, error) {
	f, err := t.FS.OpenReadWrite(name)
	return truncateHookFile{f, t.afterTruncate}, err
}

func (f truncateHookFile) Truncate(size int64) error {
	err := f.File.Truncate(size)
	f.afterTruncate()
	return err
}

// A node that has restarted applies its entries while a new leader cuts off later entries. A search for an entry before
// the cut must not fail at the new end of the file.
func TestReadsWhileCutting(t *testing.T) {
	mem := memfs.New()
	o := smallOptions(mem)
	o.SegmentBytes = 1 << 20
	l := open(t, o)
	es := entries(1, 40, 1, 60)
	require.NoError(t, l.Append(es))
	require.NoError(t, l.Close())

	var on atomic.Bool
	cut, resume := make(chan struct{}), make(chan struct{})
	o.FS = truncateHookFS{mem, func() {
		if on.Swap(false) {
			close(cut)
			<-resume
		}
	}}
	l = open(t, o) // nothing is cached
	on.Store(true)
	done := make(chan error)
	go func() { done <- l.TruncateSuffix(30) }()
	<-cut
	publishErr := l.Publish(batches(es[:25], 0, 1))
	_, entryErr := l.Entry(27)
	close(resume)
	require.NoError(t, <-done)
	require.NoError(t, publishErr)
	require.NoError(t, entryErr)
	requireEntries(t, l, es[:29])
}

// The log examines how far corruption reaches, while a new leader cuts the corrupt entries off and stores others
// in their place. The new entries must not count as corrupt. The test puts the cut at each read of the
// examination in turn.
func TestTruncationWhileCorruptionIsExamined(t *testing.T) {
	for n := int64(1); ; n++ {
		mem := memfs.New()
		var on, hit atomic.Bool
		nth := faultfs.Nth(n)
		var cut func()
		o := smallOptions(faultfs.Wrap(mem, faultfs.When(func(op faultfs.Op) bool {
			if op.Kind == faultfs.Read && on.Load() && nth(op) {
				on.Store(false)
				hit.Store(true)
				cut()
			}
			return false
		}, faultfs.Fail(syscall.EIO))))
		o.SegmentBytes, o.CacheBytes = 1<<20, 1
		l := open(t, o)
		es := entries(1, 10, 1, 60)
		require.NoError(t, l.Append(es))
		want := append(es[:7:7], entries(8, 12, 2, 70)...)
		cut = func() {
			require.NoError(t, l.TruncateSuffix(8))
			require.NoError(t, l.Append(want[7:]))
		}
		var byteOffset int64 // where the data of entry 9 begins in the file; all frames have the same length
		first, err := vfs.ReadFile(mem, dir+"/"+segments(t, mem)[0])
		require.NoError(t, err)
		byteOffset = int64(bytes.Index(first, es[8].Data))
		require.Positive(t, byteOffset)
		require.NoError(t, mem.Corrupt(dir+"/"+segments(t, mem)[0], byteOffset, 1))
		on.Store(true)
		_, err = l.Entry(9)
		if !hit.Load() {
			require.Error(t, err)
			require.Greater(t, n, int64(3))
			return
		}
		require.Empty(t, l.Damage(), "truncation at read %d", n)
		requireEntries(t, l, want, "truncation at read %d", n)
	}
}
