package commitlog_test

import (
	"io"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// countingFS is a filesystem that counts its open files.
type countingFS struct {
	vfs.FS
	open *atomic.Int64
}

func (c countingFS) file(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return &countedFile{File: f, open: c.open}, nil
}

func (c countingFS) Create(name string) (vfs.File, error) { return c.file(c.FS.Create(name)) }
func (c countingFS) Open(name string) (vfs.File, error)   { return c.file(c.FS.Open(name)) }
func (c countingFS) OpenReadWrite(name string) (vfs.File, error) {
	return c.file(c.FS.OpenReadWrite(name))
}

func (c countingFS) Lock(name string) (io.Closer, error) {
	l, err := c.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return &countedLock{Closer: l, open: c.open}, nil
}

type countedFile struct {
	vfs.File
	open   *atomic.Int64
	closed atomic.Bool
}

func (f *countedFile) Close() error {
	if f.closed.CompareAndSwap(false, true) {
		f.open.Add(-1)
	}
	return f.File.Close()
}

type countedLock struct {
	io.Closer
	open *atomic.Int64
}

func (l *countedLock) Close() error {
	l.open.Add(-1)
	return l.Closer.Close()
}

// L4: whichever operation fails, Close leaves no file open. This matters because a process with several logs keeps
// running after one has failed.
func TestNothingStaysOpenAfterAFault(t *testing.T) {
	runSteps := func(l *commitlog.Log) error {
		es := entries(1, 40, 1, 90)
		steps := []func() error{
			func() error { return l.Append(es) },
			func() error { return l.Publish(batches(es, 0, 1)) },
			func() error { return l.Append(entries(41, 60, 1, 90)) },
			func() error { return l.TruncateSuffix(45) }, // several segments
			func() error { return l.Append(entries(45, 50, 2, 90)) },
			func() error { return l.Rewind(20) },
			func() error { return l.Publish(batches(es[20:], 20, 1)) },
			func() error { return l.SetStart(commitlog.Start{Index: 30, Term: 1, Offset: 30}) },
			func() error { _, err := l.Sweep(); return err },
			func() error { _, err := l.Sweep(); return err },
			l.DropSpare,
			func() error { return l.Reset(commitlog.Start{Index: 90, Term: 2, Offset: 90}) },
			func() error { return l.Append(entries(91, 95, 2, 90)) },
		}
		for _, s := range steps {
			if err := s(); err != nil {
				return err
			}
		}
		return nil
	}
	for n := int64(1); ; n++ {
		var on faultfs.Switch
		hit := false
		nth := faultfs.Nth(n)
		var open atomic.Int64
		o := smallOptions(faultfs.Wrap(countingFS{memfs.New(), &open}, faultfs.When(func(op faultfs.Op) bool {
			match := on.On(op) && op.Kind != faultfs.Close && nth(op)
			hit = hit || match
			return match
		}, faultfs.Fail(syscall.EIO))))
		l, err := commitlog.Open(o)
		require.NoError(t, err)
		on.Set(true)
		err = runSteps(l)
		_ = l.Close() // Close may fail on a failed log
		require.Zero(t, open.Load(), "files left open after a fault at operation %d: %v", n, err)
		if !hit {
			require.NoError(t, err)
			require.Greater(t, n, int64(100))
			return
		}
	}
}

func TestNothingStaysOpenAfterAFaultInOpen(t *testing.T) {
	fs := memfs.New()
	l := open(t, smallOptions(fs))
	es := entries(1, 30, 1, 90)
	require.NoError(t, l.Append(es))
	require.NoError(t, l.Publish(batches(es, 0, 1)))
	require.NoError(t, l.SetStart(commitlog.Start{Index: 10, Term: 1, Offset: 10}))
	require.NoError(t, l.Close())
	requireOpenLeaksNothing(t, fs)

	// Open now has to unseal the first offset file, whose intact records end below the start.
	require.NoError(t, fs.Remove(dir+"/00000000000000000012.off"))
	const first = dir + "/00000000000000000008.off"
	b, err := vfs.ReadFile(fs, first)
	require.NoError(t, err)
	b[len(b)/2] ^= 1
	require.NoError(t, vfs.WriteFileAtomic(fs, first, b))
	requireOpenLeaksNothing(t, fs)
}

// requireOpenLeaksNothing fails each operation of Open and Close in turn, on a copy of fs.
func requireOpenLeaksNothing(t *testing.T, fs *memfs.FS) {
	t.Helper()
	for n := int64(1); ; n++ {
		var ops, files atomic.Int64
		isNth := func(faultfs.Op) bool { return ops.Add(1) == n }
		l, err := commitlog.Open(smallOptions(countingFS{faultfs.Wrap(fs.Kill(), faultfs.When(isNth, faultfs.Fail(syscall.EIO))), &files}))
		if err == nil {
			err = l.Close()
		}
		require.Zero(t, files.Load(), "files left open after a fault at operation %d: %v", n, err)
		if ops.Load() < n {
			require.NoError(t, err)
			require.Greater(t, n, int64(50))
			return
		}
	}
}
