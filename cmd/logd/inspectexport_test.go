package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
)

// After a power loss the offset index may lack everything since the last checkpoint, so only the frames show how far
// the log is committed.
func TestAnExportNoticesDamageBeyondTheOffsetIndex(t *testing.T) {
	home, _ := stoppedNode(t)
	only := func(pattern string) string { return logFile(t, home, pattern) }
	require.NoError(t, os.Remove(only("*.off")))
	segment, err := os.ReadFile(only("*.seg"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(only("*.seg"), bytes.Replace(segment, []byte("value 15"), []byte("VALUE 15"), 1), 0o600))

	got := logd(t, "", "inspect", "export", home)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "damaged")
	got = logd(t, "", "inspect", "export", "-to", "15", home)
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stderr, "[0, 15)")
}

// logFile returns the one file of a node's log that matches.
func logFile(t *testing.T, home, pattern string) string {
	names, err := filepath.Glob(filepath.Join(home, raftDir, "log", pattern))
	require.NoError(t, err)
	require.Len(t, names, 1)
	return names[0]
}

func TestAnExportDoesNotChooseBetweenTwoLogs(t *testing.T) {
	home, _ := stoppedNode(t)
	foreign := logFile(t, agedNode(t), "*.seg")
	require.NoError(t, os.Rename(foreign, filepath.Join(home, raftDir, "log", filepath.Base(foreign))))
	got := logd(t, "", "inspect", "export", home)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "begin at the same entry")
}

func TestAnExportSaysHowMuchALostSegmentHad(t *testing.T) {
	home, _ := stoppedNode(t)
	require.NoError(t, os.Remove(logFile(t, home, "*.off")))
	require.NoError(t, os.Remove(logFile(t, home, "*.seg")))
	require.Regexp(t, `lacks the entries 1 to 1\d .*\n.*incomplete or damaged`, logd(t, "", "inspect", "export", home).stderr)
}

// The export cannot tell that the last entry is committed: no later entry says so, and an entry without records is not
// in the offset index.
func TestAnExportTakesTheUncommittedEndOnRequest(t *testing.T) {
	home := agedNode(t)
	got := logd(t, "", "inspect", "export", home)
	require.Contains(t, got.stderr, "with -uncommitted")
	require.NotContains(t, logd(t, got.stdout, "inspect", "verify", "-").stdout, "1h")

	got = logd(t, "", "inspect", "export", "-uncommitted", home)
	require.NotContains(t, got.stderr, "lacks")
	require.Regexp(t, `default +0 +2 +1h`, logd(t, got.stdout, "inspect", "verify", "-").stdout)
}

// agedNode returns a data directory with an old and a new record. Its last entry sets the retention age of their topic
// to one hour.
func agedNode(t *testing.T) (home string) {
	home = filepath.Join(t.TempDir(), "n1")
	runNode(t, home, inspectedCluster, []string{}, func(r *replica.Replica) {
		require.NoError(t, r.EnableTopics(t.Context()))
		produceTo(t, r, &logv1.Record{Timestamp: 1})
		produceTo(t, r, &logv1.Record{Timestamp: time.Now().UnixNano()})
		require.NoError(t, r.SetTopicAge(t.Context(), record.DefaultTopic, time.Hour))
	})
	return home
}

func TestAnImportWarnsOfRecordsPastTheirAge(t *testing.T) {
	backup := logd(t, "", "inspect", "export", "-uncommitted", agedNode(t)).stdout
	got := logd(t, backup, "inspect", "import", "-name", "n1", t.TempDir())
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stderr, `1 records are past the ages of their topics, such as "default"`)

	made := t.TempDir()
	got = logd(t, backup, "inspect", "import", "-without-ages", "-name", "n1", made)
	require.Equal(t, 0, got.code, got.stderr)
	require.NotContains(t, got.stderr, "Warning")
	runNode(t, made, "", nil, func(r *replica.Replica) {
		produceTo(t, r, &logv1.Record{Timestamp: time.Now().UnixNano()})
		topic, err := r.Topics().Find(record.DefaultTopic)
		require.NoError(t, err)
		require.Zero(t, topic.Age)
	})
}

func TestABackupComesThroughAPipeOntoANewVolume(t *testing.T) {
	home, _ := stoppedNode(t)
	backup := logd(t, "", "inspect", "export", home).stdout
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
