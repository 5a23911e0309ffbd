package commitlog_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// A disk has space for the start record but not for its copy. The call's result must match the state on the disk. If
// Reset reported a full disk although the record took effect, the next Open would drop every entry acknowledged since.
func TestNoSpaceForTheCopyOfTheStart(t *testing.T) {
	to := commitlog.Start{Index: 20, Term: 1, Offset: 20}
	for name, move := range map[string]func(*commitlog.Log) error{
		"retention": func(l *commitlog.Log) error { return l.SetStart(to) },
		"reset":     func(l *commitlog.Log) error { return l.Reset(to) },
	} {
		for _, file := range []string{"start.tmp", "start.copy.tmp"} {
			t.Run(name+", "+file, func(t *testing.T) {
				var on faultfs.Switch
				var fatal []error
				mem := memfs.New()
				l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(on.On, faultfs.Is(faultfs.Create), faultfs.Name(file)), faultfs.Fail(syscall.ENOSPC))), &fatal)
				want := entries(1, 30, 1, 60)
				require.NoError(t, l.Append(want))
				require.NoError(t, l.SetStart(commitlog.Start{Index: 3, Term: 1, Offset: 3}))
				on.Set(true)
				err := move(l)
				moved := file == "start.copy.tmp"
				if moved {
					require.NoError(t, err, "the start record is durable, so the call succeeds without the copy")
				} else {
					var full *commitlog.NoSpaceError
					require.ErrorAs(t, err, &full)
				}
				first, next := l.First(), l.Last()+1
				more := entries(next, next+4, 1, 60)
				require.NoError(t, l.Append(more))
				want = append(want[:next-1:next-1], more...)
				check := func(l *commitlog.Log) {
					require.Equal(t, first, l.First())
					requireEntries(t, l, want[first-1:])
				}
				check(l)
				check(open(t, smallOptions(mem.Kill())))
				// If the start record is corrupt and has no copy, Open refuses. It never
				// takes an older record in its place.
				corrupted := mem.Kill()
				require.NoError(t, corrupted.Corrupt(dir+"/start", 20, 1))
				if o, err := commitlog.Open(smallOptions(corrupted)); err == nil {
					check(o)
					require.NoError(t, o.Close())
				} else {
					require.True(t, moved, err)
				}
				// The next Open that finds space writes the copy.
				again := mem.Kill()
				require.NoError(t, open(t, smallOptions(again)).Close())
				a, err := vfs.ReadFile(again, dir+"/start")
				require.NoError(t, err)
				b, err := vfs.ReadFile(again, dir+"/start.copy")
				require.NoError(t, err)
				require.Equal(t, a, b)
				require.Empty(t, fatal)
			})
		}
	}
}

// If the disk is full only at the sync of the directory, the new start record already exists. The reset cannot count as
// refused then, so the log fails and accepts no more entries.
func TestAResetThatIsHalfDoneIsFatal(t *testing.T) {
	mem := memfs.New()
	started := func(faultfs.Op) bool {
		_, err := mem.Stat(dir + "/start")
		return err == nil
	}
	var full faultfs.Switch
	var fatal []error
	l := openFaulty(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(full.On, faultfs.Is(faultfs.SyncDir), started), faultfs.Fail(syscall.ENOSPC))), &fatal)
	require.NoError(t, l.Append(entries(1, 30, 1, 60)))
	full.Set(true)
	var failed *commitlog.FatalError
	require.ErrorAs(t, l.Reset(commitlog.Start{Index: 35, Term: 1, Offset: 35}), &failed)
	require.Len(t, fatal, 1)
	full.Set(false)
	require.ErrorAs(t, l.Append(entries(31, 40, 1, 60)), &failed)
	require.Equal(t, uint64(35), open(t, smallOptions(mem.Kill())).Last())
}

// A refused reset leaves the durable end as it was. An entry that is corrupt afterwards
// therefore counts as corruption, and not as a torn write.
func TestARefusedResetKeepsTheDurableEnd(t *testing.T) {
	for _, crash := range []func(*memfs.FS) *memfs.FS{(*memfs.FS).Kill, func(fs *memfs.FS) *memfs.FS { return fs.Crash(1) }} {
		for _, reopened := range []bool{false, true} {
			mem := memfs.New()
			var full faultfs.Switch
			var fatal []error
			disk := faultfs.Wrap(mem, faultfs.When(faultfs.All(full.On, faultfs.Is(faultfs.Create), faultfs.Name("start*")), faultfs.Fail(syscall.ENOSPC)))
			l := openFaulty(t, disk, &fatal)
			for _, e := range entries(1, 5, 1, 60) {
				require.NoError(t, l.Append([]commitlog.Entry{e}))
			}
			if reopened { // Open reads the durable end from the file
				require.NoError(t, l.Close())
				l = openFaulty(t, disk, &fatal)
			}
			full.Set(true)
			var noSpace *commitlog.NoSpaceError
			require.ErrorAs(t, l.Reset(commitlog.Start{Index: 35, Term: 1, Offset: 35}), &noSpace)
			require.Equal(t, uint64(5), l.Last())

			corrupted := crash(mem)
			names := segments(t, corrupted)
			require.Len(t, names, 1)
			file := dir + "/" + names[0]
			require.NoError(t, corrupted.Corrupt(file, int64(usedBytes(readFile(t, corrupted, file))-1), 1))
			_, err := commitlog.Open(smallOptions(corrupted))
			var corrupt *commitlog.CorruptError
			require.ErrorAs(t, err, &corrupt)
			require.Equal(t, uint64(5), corrupt.Index)
			require.Empty(t, fatal)
		}
	}
}
