package commitlog_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// wideCorruptions each make several consecutive entries of a segment unreadable. A nil result removes the file.
var wideCorruptions = map[string]func(b []byte) []byte{
	"zeroed beginning": func(b []byte) []byte { clear(b[:400]); return b },
	"zeroed middle":    func(b []byte) []byte { clear(b[150:450]); return b },
	"zeroed end":       func(b []byte) []byte { clear(b[150:]); return b },
	"zeroed file":      func(b []byte) []byte { clear(b); return b },
	"truncated":        func(b []byte) []byte { return b[:150] },
	"removed":          func([]byte) []byte { return nil },
}

// clippedLog is a disk whose log is about to start within a corrupt run. The model has the entries after that start.
type clippedLog struct {
	model
	disk *memfs.FS
	what string
}

// clippedLogs combines each segment, each wide corruption, and each start within the resulting run.
func clippedLogs(t *testing.T) (logs []clippedLog) {
	intact, whole := buildLog(t, 27, 50)
	for _, name := range segments(t, intact) {
		for _, how := range slices.Sorted(maps.Keys(wideCorruptions)) {
			disk := intact.Kill()
			path := dir + "/" + name
			b, err := vfs.ReadFile(disk, path)
			require.NoError(t, err)
			require.NoError(t, disk.Remove(path))
			b = wideCorruptions[how](slices.Grow(b, 450))
			if b != nil {
				require.NoError(t, vfs.WriteFileAtomic(disk, path, b))
			}
			writeFile(t, disk, dir+"/durable-end", readFile(t, disk, dir+"/durable-end")) // so that no power loss reverts it
			require.NoError(t, disk.SyncDir(dir))
			l, err := openCorrupted(disk.Kill(), 0)
			require.NoError(t, err)
			for _, d := range l.Damage() {
				for _, e := range whole.slice(d.First, d.Last-1) {
					m := model{commitlog.Start{Index: e.Index, Term: e.Term}, whole.slice(e.Index+1, whole.last())}
					logs = append(logs, clippedLog{m, disk, fmt.Sprintf("%s, %s, start %d", name, how, e.Index)})
				}
			}
			require.NoError(t, l.Close())
		}
	}
	require.Greater(t, len(logs), 50)
	return logs
}

// open opens the log, lets it find its corruption, and moves its start.
func (c *clippedLog) open(t *testing.T, fs vfs.FS, verified uint64) *commitlog.Log {
	l, err := openCorrupted(fs, verified)
	require.NoError(t, err, c.what)
	_, err = c.checkEntries(l)
	require.NoError(t, err, c.what)
	require.NoError(t, l.SetStart(c.start), c.what)
	return l
}

func TestALogThatStartsWithinCorruptionIsRepaired(t *testing.T) {
	t.Parallel()
	for _, c := range clippedLogs(t) {
		for _, verified := range []uint64{0, c.last()} { // quarantined, or below the checkpoint
			for _, committed := range []uint64{0, c.last()} { // by Log Matching, or as committed
				fs := c.disk.Kill()
				l := c.open(t, fs, verified)
				require.Equal(t, c.start.Index+1, l.Damage()[0].First, c.what)
				require.NoError(t, c.repairLog(l, committed), c.what)
				c.requireMatches(t, l, fs, c.what)
			}
		}
	}
}

func TestALogThatStartsWithinCorruptionDropsItsTail(t *testing.T) {
	t.Parallel()
	for _, c := range clippedLogs(t) {
		fs := c.disk.Kill()
		l := c.open(t, fs, 0)
		require.NoError(t, l.DropDamagedTail(c.start.Index+1), c.what)
		empty := model{start: c.start}
		empty.requireMatches(t, l, fs, c.what)
	}
}

func TestACrashWhileALogStartsWithinCorruption(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for _, c := range clippedLogs(t) {
		for _, dropsTail := range []bool{false, true} {
			fs := c.disk.Kill()
			fs.Record()
			l := c.open(t, fs, 0)
			if dropsTail {
				require.NoError(t, l.DropDamagedTail(c.start.Index+1), c.what)
			} else {
				require.NoError(t, c.repairLog(l, c.last()), c.what)
			}
			require.NoError(t, l.Close())
			for n := range fs.Ops() + 1 {
				what := fmt.Sprintf("%s, drops %t, crash after operation %d", c.what, dropsTail, n)
				crashed := fs.CrashAt(n, uint64(n))
				l, err := openCorrupted(crashed, 0)
				require.NoError(t, err, what)
				require.NoError(t, l.SetStart(c.start), what)
				want := c.model
				if dropsTail {
					want.entries = c.slice(0, l.Last())
				}
				require.NoError(t, want.repairLog(l, c.last()), what)
				want.requireMatches(t, l, crashed, what)
			}
		}
	}
}

// An idle log starts at its last entry once all records are packed.
func TestCorruptionBelowTheStartOfAnEmptyLogIsIgnored(t *testing.T) {
	for how, corrupt := range wideCorruptions {
		fs, whole := buildLog(t, 27, 50)
		last := whole.entries[len(whole.entries)-1]
		empty := model{start: commitlog.Start{Index: last.Index, Term: last.Term}}
		l, err := openCorrupted(fs, 0)
		require.NoError(t, err)
		require.NoError(t, l.SetStart(empty.start))
		require.NoError(t, l.Close())
		path := dir + "/" + slices.Max(segments(t, fs))
		writeFile(t, fs, path, corrupt(readFile(t, fs, path)))

		l, err = openCorrupted(fs, last.Index)
		require.NoError(t, err, how)
		empty.requireMatches(t, l, fs, how)
	}
}

func TestAnInspectionTellsWhetherCorruptionReachesAboveTheStart(t *testing.T) {
	t.Parallel()
	for _, c := range clippedLogs(t) {
		fs := c.disk.Kill()
		lacksEntries := func() (lacks bool) {
			n, err := commitlog.Inspect(fs, dir, func(f commitlog.Finding) {
				lacks = lacks || f.Kind == commitlog.FindMissing || f.Index > c.start.Index
			})
			require.NoError(t, err, c.what)
			require.NoError(t, n.Frames(0, func(*commitlog.Frame) error { return nil }), c.what)
			require.NoError(t, n.Close())
			return lacks
		}
		l := c.open(t, fs, 0)
		require.True(t, lacksEntries(), c.what)
		require.NoError(t, c.repairLog(l, c.last()), c.what)
		require.NoError(t, l.Close())
		require.False(t, lacksEntries(), c.what)
	}
}
