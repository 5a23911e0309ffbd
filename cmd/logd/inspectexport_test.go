package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// After a power loss the offset index may lack everything since the last checkpoint, so only the frames show how far
// the log is committed.
func TestAnExportNoticesCorruptionBeyondTheOffsetIndex(t *testing.T) {
	dataDir, _ := stoppedNode(t)
	onlyFile := func(pattern string) string { return logFile(t, dataDir, pattern) }
	require.NoError(t, os.Remove(onlyFile("*.off")))
	segment, err := os.ReadFile(onlyFile("*.seg"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(onlyFile("*.seg"), bytes.Replace(segment, []byte("value 15"), []byte("VALUE 15"), 1), 0o600))

	got := logd(t, "", "inspect", "export", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "corrupt")
	got = logd(t, "", "inspect", "export", "-to", "15", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stderr, "[0, 15)")
}

// logFile returns the one file of a node's log that matches.
func logFile(t *testing.T, dataDir, pattern string) string {
	names, err := filepath.Glob(filepath.Join(dataDir, datadir.Subdir, "log", pattern))
	require.NoError(t, err)
	require.Len(t, names, 1)
	return names[0]
}

func TestAnExportDoesNotChooseBetweenTwoLogs(t *testing.T) {
	dataDir, _ := stoppedNode(t)
	foreign := logFile(t, agedNode(t), "*.seg")
	require.NoError(t, os.Rename(foreign, filepath.Join(dataDir, datadir.Subdir, "log", filepath.Base(foreign))))
	got := logd(t, "", "inspect", "export", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "begin at the same entry")
}

func TestAnExportReportsTheEntriesOfALostSegment(t *testing.T) {
	dataDir, _ := stoppedNode(t)
	require.NoError(t, os.Remove(logFile(t, dataDir, "*.off")))
	require.NoError(t, os.Remove(logFile(t, dataDir, "*.seg")))
	got := logd(t, "", "inspect", "export", dataDir)
	require.Equal(t, 1, got.code)
	require.Regexp(t, `lacks the entries 1 to 1\d .*\n.*incomplete or corrupt`, got.stderr)
}

// The export cannot tell that the last entry is committed: no later entry says so, and an entry without records is not
// in the offset index.
func TestAnExportTakesTheUncommittedEndOnRequest(t *testing.T) {
	dataDir := agedNode(t)
	got := logd(t, "", "inspect", "export", dataDir)
	require.Equal(t, 0, got.code, "no record is missing")
	require.Contains(t, got.stderr, "with -uncommitted")
	require.NotContains(t, logd(t, got.stdout, "inspect", "verify", "-").stdout, "1h")

	got = logd(t, "", "inspect", "export", "-uncommitted", dataDir)
	require.NotContains(t, got.stderr, "lacks")
	require.Regexp(t, `default +0 +2 +1h`, logd(t, got.stdout, "inspect", "verify", "-").stdout)
}

// agedNode returns a data directory with an old and a new record. Its last entry sets the retention age of their topic
// to one hour.
func agedNode(t *testing.T) (dataDir string) {
	dataDir = filepath.Join(t.TempDir(), "n1")
	runNode(t, dataDir, inspectedCluster, []string{}, func(r *replica.Replica) {
		produceTo(t, r, &logv1.Record{Timestamp: 1})
		produceTo(t, r, &logv1.Record{Timestamp: time.Now().UnixNano()})
		require.NoError(t, r.UpdateTopic(t.Context(), record.DefaultTopic, record.TopicConfig{RetainAge: time.Hour}, record.SetsRetainAge))
	})
	return dataDir
}

func TestAnExportHasTheTimeOfItsLastEntry(t *testing.T) {
	dataDir := agedNode(t)
	stopped := time.Now()
	x, err := export.NewReader(strings.NewReader(logd(t, "", "inspect", "export", "-uncommitted", dataDir).stdout))
	require.NoError(t, err)
	require.WithinRange(t, time.Unix(0, x.Header.MadeAt), stopped.Add(-time.Hour), stopped)
}

func TestAnImportCanDropTheAges(t *testing.T) {
	backup := logd(t, "", "inspect", "export", "-uncommitted", agedNode(t)).stdout
	made := t.TempDir()
	got := logd(t, backup, "inspect", "import", "-without-ages", "-name", "n1", made)
	require.Regexp(t, `Next Offsets\W+at least \d{15} `, got.stdout)
	require.Equal(t, 0, got.code, got.stderr)
	runNode(t, made, "", nil, func(r *replica.Replica) {
		produceTo(t, r, &logv1.Record{Timestamp: time.Now().UnixNano()})
		topic, err := r.Topics().Find(record.DefaultTopic)
		require.NoError(t, err)
		require.Zero(t, topic.Config.RetainAge)
	})
}

func TestABackupComesThroughAPipeOntoANewVolume(t *testing.T) {
	dataDir, _ := stoppedNode(t)
	backup := logd(t, "", "inspect", "export", dataDir).stdout
	pipe, volume := filepath.Join(t.TempDir(), "pipe"), t.TempDir()
	require.NoError(t, unix.Mkfifo(pipe, 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(volume, "lost+found"), 0o700))
	for _, args := range [][]string{{"inspect", "verify", pipe}, {"inspect", "import", "-name", "n1", "-i", pipe, volume}} {
		var writer errgroup.Group
		writer.Go(func() error { return os.WriteFile(pipe, []byte(backup), 0o600) })
		got := logd(t, "", args...)
		require.Equal(t, 0, got.code, got.stderr)
		require.Contains(t, got.stdout, "[0, 30)")
		require.NoError(t, writer.Wait())
	}
}
