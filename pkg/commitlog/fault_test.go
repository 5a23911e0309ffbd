package commitlog_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// openFaulty opens a log on a filesystem with injected faults, and collects the errors that OnFatal receives.
func openFaulty(t *testing.T, fs vfs.FS, fatal *[]error) *commitlog.Log {
	t.Helper()
	o := smallOptions(fs)
	o.OnFatal = func(err error) { *fatal = append(*fatal, err) }
	l, err := commitlog.Open(o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() }) // Close may fail on a broken disk
	return l
}

// L4: if any operation of a write fails, the log fails, once, and acknowledges nothing.
func TestFailedWriteIsFatal(t *testing.T) {
	errIO := syscall.EIO
	for name, tc := range map[string]struct {
		when faultfs.Predicate
		then faultfs.Action
		do   func(*commitlog.Log) error
	}{
		"sync of a segment":          {faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Name("*.free")), faultfs.Fail(errIO), nil},
		"write of a segment":         {faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("*.free")), faultfs.Fail(errIO), nil},
		"short write":                {faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("*.free")), faultfs.Short(60, nil), nil},
		"short write, disk full":     {faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("*.free")), faultfs.Short(60, syscall.ENOSPC), nil},
		"durable end":                {faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("durable-end")), faultfs.Fail(errIO), nil},
		"rename of a new segment":    {faultfs.Is(faultfs.Rename), faultfs.Fail(errIO), roll},
		"sync of the directory":      {faultfs.Is(faultfs.SyncDir), faultfs.Fail(errIO), roll},
		"creation of a segment":      {faultfs.All(faultfs.Is(faultfs.Create), faultfs.Name("*.free")), faultfs.Fail(errIO), roll},
		"end of a segment":           {faultfs.Is(faultfs.Truncate), faultfs.Fail(errIO), roll},
		"truncation":                 {faultfs.Is(faultfs.Truncate), faultfs.Fail(errIO), cut},
		"lowering the durable end":   {faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Name("durable-end")), faultfs.Fail(errIO), cut},
		"sync of a truncation":       {faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Name("*.free")), faultfs.Fail(errIO), cut},
		"start record":               {faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Name("start.tmp")), faultfs.Fail(errIO), retain},
		"removal of a segment":       {faultfs.All(faultfs.Is(faultfs.Remove), faultfs.Name("*.seg")), faultfs.Fail(errIO), reset},
		"write of the offset index":  {faultfs.All(faultfs.Is(faultfs.Write), faultfs.Name("*.off")), faultfs.Fail(errIO), publish},
		"sync of the offset index":   {faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Name("*.off")), faultfs.Fail(errIO), checkpoint},
		"rewinding the offset index": {faultfs.All(faultfs.Is(faultfs.Truncate), faultfs.Name("*.off")), faultfs.Fail(errIO), rewind},
	} {
		t.Run(name, func(t *testing.T) {
			var on faultfs.Switch
			mem := memfs.New()
			var fatal []error
			l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, tc.when), tc.then)), &fatal)
			es := entries(1, 3, 1, 60)
			require.NoError(t, l.Append(es))
			require.NoError(t, l.Publish(batches(es[:1], 0, 1)))
			on.Set(true)
			do := tc.do
			if do == nil {
				do = func(l *commitlog.Log) error { return l.Append(entries(4, 4, 1, 60)) }
			}
			first := do(l)
			var failed *commitlog.FatalError
			require.ErrorAs(t, first, &failed)
			require.Equal(t, []error{failed}, fatal, "OnFatal is called once")
			on.Set(false)
			syncs := mem.Syncs()
			for call, err := range map[string]error{
				"append":   l.Append(entries(l.Last()+1, l.Last()+1, 1, 1)),
				"truncate": l.TruncateSuffix(3), "reset": l.Reset(commitlog.Start{Index: 9}),
				"start": l.SetStart(commitlog.Start{Index: 2}), "publish": l.Publish(nil),
				"rewind": l.Rewind(0), "sync": l.SyncOffsets(), "wait": l.Wait(t.Context(), 99),
			} {
				require.Same(t, failed, err, "%s after the failure", call)
			}
			_, err := l.Entry(1)
			require.Same(t, failed, err, "entry after the failure")
			_, err = l.Read(0, 1)
			require.Same(t, failed, err, "read after the failure")
			require.Equal(t, syncs, mem.Syncs(), "no sync is retried")
			require.Len(t, fatal, 1)
			require.LessOrEqual(t, l.Last(), uint64(3), "nothing was acknowledged")
		})
	}
}

func roll(l *commitlog.Log) error       { return l.Append(entries(4, 4, 1, 900)) }
func cut(l *commitlog.Log) error        { return l.TruncateSuffix(3) }
func publish(l *commitlog.Log) error    { return l.Publish(batches(entries(2, 3, 1, 60), 1, 1)) }
func checkpoint(l *commitlog.Log) error { return l.SyncOffsets() }
func rewind(l *commitlog.Log) error     { return l.Rewind(0) }
func reset(l *commitlog.Log) error      { return l.Reset(commitlog.Start{Index: 3, Term: 2}) }
func retain(l *commitlog.Log) error {
	return l.SetStart(commitlog.Start{Index: 1, Term: 1, Offset: 1})
}

// L4: the log detects a full disk before it writes anything, and the error is not fatal.
func TestFullDisk(t *testing.T) {
	for name, kind := range map[string]faultfs.Kind{"no inode": faultfs.Create, "no space": faultfs.Allocate} {
		t.Run(name, func(t *testing.T) {
			var full faultfs.Switch
			mem := memfs.New()
			var fatal []error
			l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(full.On, faultfs.Is(kind), faultfs.Name("*.free")), faultfs.Fail(syscall.ENOSPC))), &fatal)
			want := entries(1, 1, 1, 60)
			require.NoError(t, l.Append(want))
			full.Set(true)
			more := entries(2, 7, 1, 60)
			require.NoError(t, l.Append(more), "preallocated space stays usable on a full disk")
			want = append(want, more...)
			require.False(t, l.Stats().Spare)
			var noSpace *commitlog.NoSpaceError
			for range 2 {
				require.ErrorAs(t, l.Append(entries(8, 20, 1, 60)), &noSpace)
				require.ErrorIs(t, l.Append(entries(8, 20, 1, 60)), syscall.ENOSPC)
				requireEntries(t, l, want)
			}
			full.Set(false)
			more = entries(8, 20, 1, 60)
			require.NoError(t, l.Append(more))
			require.True(t, l.Stats().Spare)
			requireEntries(t, l, append(want, more...))
			require.Empty(t, fatal)
		})
	}
}

// L3: after a failed sync, entries may be readable and not durable. The next process writes
// them again.
func TestTailIsWrittenAgain(t *testing.T) {
	var on faultfs.Switch
	mem := memfs.New()
	var fatal []error
	l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, faultfs.Is(faultfs.Sync)), faultfs.Fail(syscall.EIO))), &fatal)
	want := entries(1, 3, 1, 60)
	require.NoError(t, l.Append(want[:2]))
	on.Set(true)
	require.Error(t, l.Append(want[2:]))
	require.NoError(t, mem.MarkClean(dir+"/"+segments(t, mem)[0]))

	killed := mem.Kill()
	l = open(t, smallOptions(killed))
	require.Equal(t, uint64(3), l.Last())
	for seed := range uint64(16) {
		requireEntries(t, open(t, smallOptions(killed.Crash(seed))), want, "the entries up to Last survive a power loss")
	}
}

// L4: when a write hangs and Fail was called, Close returns, and the write is never
// acknowledged.
func TestFailWhileAWriteHangs(t *testing.T) {
	var on faultfs.Switch
	hang := faultfs.NewHang()
	mem := memfs.New()
	var fatal []error
	l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, faultfs.Is(faultfs.Sync)), hang.Act)), &fatal)
	require.NoError(t, l.Append(entries(1, 1, 1, 60)))
	on.Set(true)
	appended := make(chan error, 1) // the one append
	go func() { appended <- l.Append(entries(2, 2, 1, 60)) }()
	<-hang.Entered()
	_, err := l.Entry(1)
	require.NoError(t, err, "I8: no reader waits for a writer")

	slow := errors.New("write hangs")
	l.Fail(slow)
	require.ErrorIs(t, fatal[0], slow)
	require.ErrorIs(t, l.Wait(t.Context(), 0), slow)
	require.NoError(t, l.Close())
	_, err = commitlog.Open(smallOptions(mem))
	require.ErrorIs(t, err, vfs.ErrLocked, "the log stays locked while the write hangs")
	hang.Release(nil)
	require.ErrorIs(t, <-appended, slow)
	on.Set(false)
	l, err = commitlog.Open(smallOptions(mem))
	require.NoError(t, err)
	require.NoError(t, l.Close())
	require.Len(t, fatal, 1)
}

// If the disk fails, Open returns an error and leaves no file open. It works again afterwards.
func TestOpenOnAFailingDisk(t *testing.T) {
	mem := memfs.New()
	l := open(t, smallOptions(mem))
	want := entries(1, 20, 1, 90)
	require.NoError(t, l.Append(want))
	require.NoError(t, l.Publish(batches(want, 0, 1)))
	require.NoError(t, l.Close())
	for n := int64(1); ; n++ {
		fs := mem.Kill()
		var hit atomic.Bool
		nth := faultfs.Nth(n)
		f := faultfs.Wrap(fs, faultfs.When(func(op faultfs.Op) bool {
			// A durable-end file that is too short counts as absent.
			if op.Kind == faultfs.Close || op.Kind == faultfs.Read && faultfs.Name("durable-end")(op) || !nth(op) {
				return false
			}
			hit.Store(true)
			return true
		}, faultfs.Fail(syscall.EIO)))
		l, err := commitlog.Open(smallOptions(f))
		if !hit.Load() {
			require.NoError(t, err)
			require.NoError(t, l.Close())
			require.Greater(t, n, int64(10))
			return
		}
		require.ErrorIs(t, err, syscall.EIO, fmt.Sprintf("operation %d", n))
		requireEntries(t, open(t, smallOptions(fs)), want)
	}
}
