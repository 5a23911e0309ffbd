package pack

import (
	"bytes"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// countingFS counts the files that are opened for reading.
type countingFS struct {
	vfs.FS
	opens, open atomic.Int64
	afterOpen   func()
}

type countedFile struct {
	vfs.File
	fs *countingFS
}

func (c *countingFS) Open(name string) (vfs.File, error) {
	file, err := c.FS.Open(name)
	if err != nil {
		return nil, err
	}
	c.opens.Add(1)
	c.open.Add(1)
	c.afterOpen()
	return countedFile{file, c}, nil
}

func (f countedFile) Close() error {
	defer f.fs.open.Add(-1)
	return f.File.Close()
}

// openRig has six files, of which its store keeps two open.
type openRig struct {
	*rig
	counts *countingFS
	pack   manifest.File // the first
	intact []byte        // its contents
}

func newOpenRig(t *testing.T, faults ...faultfs.Rule) *openRig {
	r := &openRig{rig: newRig(t, 1)}
	for range 3 {
		r.write(1, 2, 30)
		r.commit(r.flush(FlushBytes))
	}
	r.counts = &countingFS{FS: faultfs.Wrap(r.disk, faults...), afterOpen: func() {}}
	var err error
	r.Store, err = Open(r.counts, "data")
	require.NoError(t, err)
	r.KeepOpen(2)
	r.pack = r.m.Runs[0].Packs[0]
	r.intact, err = vfs.ReadFile(r.disk, r.Path(r.pack))
	require.NoError(t, err)
	return r
}

// touch reads from a file, past the caches.
func (r *openRig) touch(f manifest.File) error {
	_, err := r.readStored(nil, f, Frame{Stored: 1})
	return err
}

func (r *openRig) removeAll() (left int, _ error) {
	return r.Remove(r.m.Last, nil, func(manifest.Number) bool { return true })
}

func (r *openRig) scrub() {
	require.NoError(r.t, r.Scrub(r.pack, func(int64) error { return nil }))
}

func TestOpenFilesAreSharedWithinTheLimit(t *testing.T) {
	r := newOpenRig(t)
	for range 5 {
		require.NoError(t, r.touch(r.pack))
	}
	require.EqualValues(t, 1, r.counts.opens.Load())

	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for _, f := range slices.Repeat(slices.Collect(r.m.Runs.Files), 50) {
				assert.NoError(t, r.touch(f))
			}
		})
	}
	readers.Wait()
	require.EqualValues(t, 2, r.counts.open.Load())

	r.KeepOpen(0)
	require.NoError(t, r.touch(r.pack))
	require.Zero(t, r.counts.open.Load())
	require.Empty(t, r.handles.all)
}

func TestAFileThatGoesIsClosed(t *testing.T) {
	for name, change := range map[string]func(*openRig) error{
		"removed":  func(r *openRig) error { _, err := r.removeAll(); return err },
		"evicted":  func(r *openRig) error { return r.Evict(r.pack) },
		"replaced": func(r *openRig) error { return r.Receive(r.pack, bytes.NewReader(r.intact)) },
	} {
		for _, fault := range []error{nil, syscall.EIO} {
			isFaulty := func(faultfs.Op) bool { return fault != nil }
			r := newOpenRig(t, faultfs.When(faultfs.All(isFaulty, faultfs.Is(faultfs.SyncDir, faultfs.Close), faultfs.Not(faultfs.Name("*"+vfs.TempSuffix))), faultfs.Fail(fault)))
			require.NoError(t, r.touch(r.pack))
			require.ErrorIs(t, change(r), fault, name)
			require.Zero(t, r.counts.open.Load(), name)
		}
	}
}

func TestARemovalIsUnfinishedWhileAReadHasTheFile(t *testing.T) {
	for _, name := range []string{"opening", "reading", "reading an evicted pack", "copying"} {
		t.Run(name, func(t *testing.T) {
			hang := faultfs.NewHang()
			r := newOpenRig(t, faultfs.When(faultfs.All(faultfs.Is(faultfs.Read), faultfs.Name("*.pack")), hang.Act))
			require.NotNil(t, r.FirstChunk(r.m.Runs, 1, 0))
			if name == "opening" {
				r.counts.afterOpen = func() { _, _ = hang.Act(faultfs.Op{}) }
			}
			var reader sync.WaitGroup
			reader.Go(func() {
				if name == "copying" {
					assert.NoError(t, r.CopyTo(io.Discard, r.pack))
					return
				}
				_, err := r.Read(r.m.Runs[:1], 1, 0, 0)
				assert.NoError(t, err)
			})
			<-hang.Entered()
			if name == "reading an evicted pack" {
				require.NoError(t, r.Evict(r.pack))
			}
			for range 2 {
				left, err := r.removeAll()
				require.NoError(t, err)
				require.Equal(t, 1, left)
			}

			hang.Release(nil)
			reader.Wait()
			left, err := r.removeAll()
			require.NoError(t, err)
			require.Zero(t, left)
			require.Zero(t, r.counts.open.Load())
			require.Zero(t, r.chunks.items.Len(), "the late read must not cache erased records")
		})
	}
}

func TestACorruptFileStaysClosedUntilItsRepair(t *testing.T) {
	r := newOpenRig(t, faultfs.When(faultfs.All(faultfs.Is(faultfs.Read), faultfs.Nth(2)), faultfs.Fail(syscall.EIO)))
	require.NoError(t, r.touch(r.pack))
	require.ErrorAs(t, r.touch(r.pack), new(*commitlog.CorruptError))
	require.NoError(t, r.touch(r.pack))
	require.Zero(t, r.counts.open.Load())

	require.NoError(t, r.Receive(r.pack, bytes.NewReader(r.intact)))
	require.NoError(t, r.touch(r.pack))
	require.EqualValues(t, 1, r.counts.open.Load())
}

func TestAnOpenFileHidesNoChangeByAnotherProgram(t *testing.T) {
	remove := func(r *openRig) error { return r.disk.Remove(r.Path(r.pack)) }
	replace := func(r *openRig) error { return vfs.WriteFileAtomic(r.disk, r.Path(r.pack), make([]byte, r.pack.Size)) }
	rescanAndRead := func(r *openRig) {
		_, err := r.Rescan(r.m.Runs)
		require.NoError(t, err)
		_, err = r.scan()
		require.Error(t, err)
	}
	for _, change := range []func(*openRig) error{remove, replace} {
		for _, notice := range []func(*openRig){(*openRig).scrub, rescanAndRead} {
			r := newOpenRig(t)
			require.NoError(t, r.touch(r.pack))
			require.NoError(t, change(r))
			notice(r)
			require.Equal(t, []manifest.File{r.pack}, r.Missing(r.m.Runs))
			require.Nil(t, r.handles.find(idOf(r.pack)))
		}
	}
}

func TestKeptFilesGiveWayWhenDescriptorsRunOut(t *testing.T) {
	var r *openRig
	isExhausted := func(faultfs.Op) bool { return r.counts.open.Load() > 0 }
	r = newOpenRig(t, faultfs.When(faultfs.All(faultfs.Is(faultfs.Open), isExhausted), faultfs.Fail(syscall.EMFILE)))
	all, err := r.scan()
	require.NoError(t, err)
	require.Equal(t, r.log, all)
}
