package commitlog_test

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// contents returns every file of the log.
func contents(t *testing.T, fs vfs.FS) map[string]string {
	t.Helper()
	names, err := fs.List(dir)
	require.NoError(t, err)
	files := map[string]string{}
	for _, n := range names {
		b, err := vfs.ReadFile(fs, dir+"/"+n)
		require.NoError(t, err)
		files[n] = string(b)
	}
	return files
}

// L2: Open reports a flipped bit in any frame below the durable end and in any segment
// header, and changes nothing because of it.
func TestFlippedBitIsCorruption(t *testing.T) {
	mem := memfs.New()
	l := open(t, smallOptions(mem))
	for i := uint64(1); i <= 12; i++ {
		require.NoError(t, l.Append(entries(i, i, 1, 91)))
	}
	end := l.Stats()
	require.NoError(t, l.Close())
	require.Less(t, 1, end.Segments)
	flipped := 0
	for _, name := range segments(t, mem) {
		b, err := vfs.ReadFile(mem, dir+"/"+name)
		require.NoError(t, err)
		used := usedBytes(b)
		for byteOffset := 0; byteOffset < used; byteOffset++ {
			if byteOffset >= 52 && byteOffset < 64 {
				continue // unused padding in the header
			}
			fs := mem.Kill()
			require.NoError(t, fs.Corrupt(dir+"/"+name, int64(byteOffset), 1<<(byteOffset%8)))
			before := contents(t, fs)
			_, err := commitlog.Open(smallOptions(fs))
			var corrupt *commitlog.CorruptError
			require.ErrorAs(t, err, &corrupt, "%s at %d", name, byteOffset)
			require.NotEmpty(t, corrupt.Path)
			after := contents(t, fs)
			for n, c := range before {
				if strings.HasSuffix(n, ".seg") {
					require.Equal(t, c, after[n], "%s at %d: Open must not change a segment", name, byteOffset)
				}
			}
			flipped++
		}
	}
	require.Greater(t, flipped, 1500)
}

// withUnsyncedTail creates a log whose second Append, of count entries, is on the disk but not known to be
// durable, as after a power loss. It returns the byte offset of each of its frames.
func withUnsyncedTail(t *testing.T, count int) (mem *memfs.FS, path string, byteOffsets []int64) {
	t.Helper()
	mem = memfs.New()
	o := smallOptions(mem)
	o.SegmentBytes = 1 << 16
	l := open(t, o)
	require.NoError(t, l.Append(entries(1, 2, 1, 100)))
	old, err := vfs.ReadFile(mem, dir+"/durable-end")
	require.NoError(t, err)
	require.NoError(t, l.Append(entries(3, uint64(2+count), 1, 100)))
	require.NoError(t, l.Close())
	f, err := mem.OpenReadWrite(dir + "/durable-end")
	require.NoError(t, err)
	_, err = f.WriteAt(old, 0)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	const frame = 48 + 104
	for i := range count {
		byteOffsets = append(byteOffsets, 64+int64(2+i)*frame)
	}
	return mem, dir + "/" + segments(t, mem)[0], byteOffsets
}

// L3: corruption above the durable end in the newest write is a torn tail, even if a later frame of the same write is
// intact. Everything before the corruption stays.
func TestTornTailIsCut(t *testing.T) {
	for torn := range 4 {
		for _, within := range []int64{0, 8, 30, 47, 48, 90, 147} {
			mem, path, byteOffsets := withUnsyncedTail(t, 4)
			require.NoError(t, mem.Corrupt(path, byteOffsets[torn]+within, 0xff))
			o := smallOptions(mem)
			o.SegmentBytes = 1 << 16
			l := open(t, o)
			want := entries(1, uint64(2+torn), 1, 100)
			requireEntries(t, l, want)
			// L5: the later frames, which were cut, never come back.
			next := entry(uint64(3+torn), 2, 100, 9)
			require.NoError(t, l.Append([]commitlog.Entry{next}))
			require.NoError(t, l.Close())
			requireEntries(t, open(t, o), append(want, next))
		}
	}
}

// L2: each of three facts proves that corruption is not a torn tail.
func TestCorruptionThatIsNotATornTail(t *testing.T) {
	big := func(fs vfs.FS) commitlog.Options {
		o := smallOptions(fs)
		o.SegmentBytes = 1 << 16
		return o
	}
	requireRefused := func(t *testing.T, o commitlog.Options, reason string) {
		t.Helper()
		_, err := commitlog.Open(o)
		var corrupt *commitlog.CorruptError
		require.ErrorAs(t, err, &corrupt)
		require.Contains(t, corrupt.Reason, reason)
		require.Equal(t, uint64(3), corrupt.Index)
	}
	t.Run("a later write is intact", func(t *testing.T) {
		mem, path, byteOffsets := withUnsyncedTail(t, 1)
		l := open(t, big(mem))
		require.NoError(t, l.Append(entries(4, 4, 1, 100)))
		require.NoError(t, l.Close())
		require.NoError(t, mem.Remove(dir+"/durable-end"))
		require.NoError(t, mem.Corrupt(path, byteOffsets[0], 1))
		requireRefused(t, big(mem), "was written after it")
	})
	t.Run("below the durable end", func(t *testing.T) {
		mem, path, byteOffsets := withUnsyncedTail(t, 1)
		require.NoError(t, open(t, big(mem)).Close()) // raises the durable end
		require.NoError(t, mem.Corrupt(path, byteOffsets[0], 1))
		requireRefused(t, big(mem), "below the durable end")
	})
	t.Run("a checkpoint says that the entry is committed", func(t *testing.T) {
		mem, path, byteOffsets := withUnsyncedTail(t, 1)
		require.NoError(t, mem.Corrupt(path, byteOffsets[0], 1))
		o := big(mem)
		o.KnownCommit = 3
		requireRefused(t, o, "committed")
	})
	t.Run("the file is gone", func(t *testing.T) {
		mem, path, _ := withUnsyncedTail(t, 1)
		require.NoError(t, mem.Remove(path))
		for range 2 { // the first Open must not erase the evidence
			_, err := commitlog.Open(big(mem))
			var corrupt *commitlog.CorruptError
			require.ErrorAs(t, err, &corrupt)
			require.Contains(t, corrupt.Reason, "was durable")
		}
	})
	t.Run("a segment in the middle is gone", func(t *testing.T) {
		mem := memfs.New()
		l := open(t, smallOptions(mem))
		require.NoError(t, l.Append(entries(1, 30, 1, 100)))
		require.NoError(t, l.Close())
		names := segments(t, mem)
		for _, i := range []int{1, len(names) - 1} {
			fs := mem.Kill()
			require.NoError(t, fs.Remove(dir+"/"+names[i]))
			for range 2 {
				_, err := commitlog.Open(smallOptions(fs))
				var corrupt *commitlog.CorruptError
				require.ErrorAs(t, err, &corrupt)
			}
		}
	})
}

// L7: Open does not verify entries at or below the checkpoint. The log never serves them
// corrupt.
func TestCorruptionBelowTheCheckpoint(t *testing.T) {
	for name, byteOffset := range map[string]int64{"header": 64 + 152 + 9, "payload": 64 + 152 + 60} {
		t.Run(name, func(t *testing.T) {
			mem := memfs.New()
			l := open(t, smallOptions(mem))
			es := entries(1, 30, 1, 100)
			require.NoError(t, l.Append(es))
			require.NoError(t, l.Publish(batches(es, 0, 1)))
			require.NoError(t, l.SyncOffsets())
			require.NoError(t, l.Close())
			names := segments(t, mem)
			for _, n := range []string{names[0], names[len(names)-1]} {
				fs := mem.Kill()
				require.NoError(t, fs.Corrupt(dir+"/"+n, byteOffset, 4))
				o := smallOptions(fs)
				o.VerifiedTo = 30
				l := open(t, o)
				require.NoError(t, l.Rewind(30))
				bad := 0
				for i := uint64(1); i <= 30; i++ {
					var corrupt *commitlog.CorruptError
					got, err := l.Entry(i)
					if err != nil {
						require.ErrorAs(t, err, &corrupt)
						require.Equal(t, i, corrupt.Index)
						_, err = l.Read(i-1, 1)
						require.ErrorAs(t, err, &corrupt)
						bad++
						continue
					}
					require.Equal(t, es[i-1], got)
					batch, err := l.Read(i-1, 1)
					require.NoError(t, err)
					require.Equal(t, es[i-1].Data, batch[0].Records)
				}
				require.Equal(t, 1, bad)
				require.NoError(t, l.Append(entries(31, 31, 1, 100)))
			}
		})
	}
}

// L9: the offset index is never trusted.
func TestCorruptedOffsetIndex(t *testing.T) {
	mem := memfs.New()
	l := open(t, smallOptions(mem))
	es := entries(1, 10, 1, 60)
	require.NoError(t, l.Append(es))
	require.NoError(t, l.Publish(batches(es, 0, 1)))
	require.NoError(t, l.SyncOffsets())
	require.NoError(t, l.Close())
	for name, body := range contents(t, mem) {
		if !strings.HasSuffix(name, ".off") {
			continue
		}
		for byteOffset := range len(body) {
			if within := byteOffset % 56; within >= 52 || byteOffset < 56 && within >= 28 {
				continue // unused padding
			}
			fs := mem.Kill()
			require.NoError(t, fs.Corrupt(dir+"/"+name, int64(byteOffset), 0x10))
			l, err := commitlog.Open(smallOptions(fs))
			require.NoError(t, err)
			if l.Visible() == 10 {
				// Corruption inside a sealed file shows when a reader comes to it.
				failed := 0
				for off := range uint64(10) {
					got, err := l.Read(off, 1)
					if err != nil {
						var corrupt *commitlog.CorruptError
						require.ErrorAs(t, err, &corrupt)
						failed++
						continue
					}
					require.Equal(t, es[off].Data, got[0].Records)
				}
				require.NotZero(t, failed)
				require.NoError(t, l.Close())
				continue
			}
			var gap *commitlog.OffsetGapError
			require.ErrorAs(t, l.Rewind(10), &gap, "Rewind reports that the index ends before the checkpoint")
			require.NoError(t, l.Rewind(0))
			require.NoError(t, l.Publish(batches(es, 0, 1)))
			for off := range uint64(10) {
				got, err := l.Read(off, 1)
				require.NoError(t, err)
				require.Equal(t, es[off].Data, got[0].Records)
			}
			require.NoError(t, l.Close())
		}
	}
}

func TestOpenWarnsOfSegmentsWithoutADurableEnd(t *testing.T) {
	mem, _, _ := withUnsyncedTail(t, 1)
	var log testutil.Log
	o := smallOptions(mem)
	o.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
	require.NoError(t, open(t, o).Close())
	require.Empty(t, log.With("no durable end"))
	require.NoError(t, mem.Remove(dir+"/durable-end"))
	require.NoError(t, open(t, o).Close())
	require.Len(t, log.With("[WARN]", "no durable end"), 1)
}

func TestACorruptedHeaderOfTheNewestExpiredFrame(t *testing.T) {
	// corruption returns a log that starts after entry 3. Its durable end is old.
	corruption := func(t *testing.T, retained int, headers ...int) *memfs.FS {
		fs, path, byteOffsets := withUnsyncedTail(t, 1+retained)
		end := readFile(t, fs, dir+"/durable-end")
		l := open(t, smallOptions(fs))
		require.NoError(t, l.SetStart(commitlog.Start{Index: 3, Term: 1}))
		require.NoError(t, l.Close())
		writeFile(t, fs, dir+"/durable-end", end)
		for _, index := range headers {
			require.NoError(t, fs.Corrupt(path, byteOffsets[index-3], 1))
		}
		return fs
	}
	t.Run("lets the log cut the entries after it", func(t *testing.T) {
		fs := corruption(t, 2, 3)
		l := open(t, smallOptions(fs))
		requireEntries(t, l, entries(4, 5, 1, 100))
		require.NoError(t, l.TruncateSuffix(4))
		later := entries(4, 6, 2, 100)
		require.NoError(t, l.Append(later))
		require.NoError(t, l.Scrub(t.Context(), 0, noPacing))
		require.Empty(t, l.Damage())
		requireEntries(t, l, later)
		requireEntries(t, open(t, smallOptions(fs.Crash(1))), later)
	})
	t.Run("stops Open if no frame follows, since it may hide an entry", func(t *testing.T) {
		for _, fs := range []*memfs.FS{corruption(t, 0, 3), corruption(t, 1, 3, 4)} {
			_, err := commitlog.Open(smallOptions(fs))
			var corrupt *commitlog.CorruptError
			require.ErrorAs(t, err, &corrupt)
		}
	})
}
