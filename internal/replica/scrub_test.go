package replica_test

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// withScrubbingNode runs a single node that has about 120 KiB to scrub, at 1 KiB a second. They stay in the log, since
// they expire within the hour. packscrub_test.go is about packs.
func withScrubbingNode(t *testing.T, use func(n *node, refuseNotes *faultfs.Switch), more ...faultfs.Rule) {
	testutil.Bubble(t, func(t *testing.T) {
		refuse := &faultfs.Switch{}
		c := newCluster(t, func(cfg *replica.Config) {
			cfg.SegmentBytes, cfg.Dir, cfg.ScrubRate = 4096, "/data", 1024
			cfg.Retain.Age = 50 * time.Minute
			cfg.FS = faultfs.Wrap(faultfs.Wrap(cfg.FS, more...), faultfs.When(
				faultfs.All(refuse.On, faultfs.Is(faultfs.Write), faultfs.Name("*scrubbed*")), faultfs.Fail(errors.New("it does not write"))))
		})
		began := time.Now()
		n := c.startNamed("n1")
		require.NoError(t, n.r.Bootstrap(t.Context(), testCluster, []string{n.id}))
		for seq := range uint64(100) {
			records := replica.Framed(fmt.Sprint("record ", seq), strings.Repeat("x", 1000))
			_, err := c.leader().submitAndWait(replica.LegacyBatch(2, records, time.Now().UnixNano()))
			require.NoError(t, err)
		}
		// The first pass had nothing to read, and the second one begins now.
		time.Sleep(time.Minute - time.Since(began))
		use(n, refuse)
	})
}

// readScrubNote returns the scrub note that a stopped node left.
func readScrubNote(t *testing.T, fs vfs.FS) (*datadir.ScrubNote, *offline.Node) {
	o := inspect(t, fs)
	require.NoError(t, o.Close())
	return o.Scrub, o
}

// A node that is stopped during a pass resumes it, so even a node that restarts often eventually reads all of a
// long log.
func TestAScrubGoesOnAfterARestart(t *testing.T) {
	t.Parallel()
	withScrubbingNode(t, func(n *node, _ *faultfs.Switch) {
		first := time.Now()
		time.Sleep(70 * time.Second)
		require.NoError(t, n.stop())
		note, _ := readScrubNote(t, n.fs)
		require.Equal(t, uint64(1), note.Passes)
		require.WithinRange(t, note.Began, first.Add(-time.Second), first.Add(time.Second))
		require.Greater(t, note.Position, uint64(30))
		require.InDelta(t, 70<<10, note.Bytes, 20<<10)
		earlier := *note

		n.start()
		require.Eventually(t, func() bool { return n.r.Stats().Scrub.Passes == 1 }, 2*time.Minute, time.Second)
		require.InDelta(t, 50<<10, n.r.Stats().Scrub.Bytes, 25<<10, "the resumed pass reads only the rest of the log")
		time.Sleep(time.Second)
		require.NoError(t, n.stop())
		note, _ = readScrubNote(t, n.fs)
		require.Equal(t, uint64(2), note.Passes)
		require.True(t, note.Finished.After(earlier.Began))
		require.Zero(t, note.Began)

		// The next pass begins at the start of the log.
		n.start()
		require.Eventually(t, func() bool { return n.r.Stats().Scrub.Passes == 1 }, 4*time.Minute, time.Second)
		require.InDelta(t, 120<<10, n.r.Stats().Scrub.Bytes, 25<<10)
		require.NoError(t, n.stop())
		note, _ = readScrubNote(t, n.fs)
		require.Equal(t, uint64(3), note.Passes)
	})
}

// A crash loses a minute of a pass at most.
func TestAScrubGoesOnAfterACrash(t *testing.T) {
	t.Parallel()
	withScrubbingNode(t, func(n *node, _ *faultfs.Switch) {
		time.Sleep(63 * time.Second)
		n.losePower(1)
		note, _ := readScrubNote(t, n.fs)
		require.NotNil(t, note)
		require.Greater(t, note.Position, uint64(30))
		n.start()
		require.Eventually(t, func() bool { return n.r.Stats().Scrub.Passes == 1 }, 2*time.Minute, time.Second)
	})
}

// The note only saves time. A corrupt note is detected, and the pass begins again. A failure to write the note
// does no harm.
func TestAScrubWithoutItsNote(t *testing.T) {
	t.Parallel()
	withScrubbingNode(t, func(n *node, refuseNotes *faultfs.Switch) {
		time.Sleep(70 * time.Second)
		require.NoError(t, n.stop())
		require.NoError(t, n.fs.Corrupt("/data/scrubbed", 12, 4))
		note, o := readScrubNote(t, n.fs)
		require.Nil(t, note)
		require.Equal(t, offline.FindScrub, o.Findings()[0].Kind)

		refuseNotes.Set(true)
		n.start()
		require.Eventually(t, func() bool { return n.r.Stats().Scrub.Passes == 1 }, 4*time.Minute, time.Second)
		require.InDelta(t, 120<<10, n.r.Stats().Scrub.Bytes, 25<<10)
		require.NoError(t, n.stop())
	})
}

// An unreadable segment ends each pass, but each pass still reads the data before it.
func TestAScrubRestartsAfterAReadError(t *testing.T) {
	t.Parallel()
	var failReads faultfs.Switch
	var bad atomic.Pointer[string]
	withScrubbingNode(t, func(n *node, _ *faultfs.Switch) {
		require.NoError(t, n.stop()) // so that segments are opened under their final names
		n.start()
		n.await("to lead", func(v replica.View) bool { return v.IsLeader })
		names, err := n.fs.List("/data/log")
		require.NoError(t, err)
		names = slices.DeleteFunc(names, func(s string) bool { return path.Ext(s) != ".seg" })
		slices.Sort(names)
		bad.Store(&names[len(names)/2])
		failReads.Set(true)
		time.Sleep(3 * time.Minute)
		require.Zero(t, n.r.Stats().Scrub.Passes, "no pass finishes")
		require.NoError(t, n.fs.Corrupt("/data/log/"+names[1], 200, 1))
		require.Eventually(t, func() bool { return n.r.Stats().Damaged > 0 }, 5*time.Minute, time.Second)
		failReads.Set(false)
		require.NoError(t, n.stop())
	}, faultfs.When(faultfs.All(failReads.On, faultfs.Is(faultfs.Read), func(op faultfs.Op) bool {
		return path.Base(op.Path) == *bad.Load() && op.Place > 0
	}), faultfs.Fail(errors.New("it does not read"))))
}
