package e2e_test

import (
	"crypto/rand"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// dirSize returns the total size of the files below dir.
func dirSize(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // files may vanish during the walk
		}
		if info, err := d.Info(); err == nil && !d.IsDir() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// New records flow while retention removes old ones. The nodes' disks stay at the configured size. A reader
// that keeps up notices nothing, and a late one is told where the log begins. A node that lost its disk comes
// back with the remaining records.
func TestRetentionBySize(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	const (
		size     = 1 << 20
		segment  = 64 << 10
		count    = 500
		bytes    = 32 << 10
		interval = 25 * time.Millisecond
		rate     = int64(bytes * (time.Second / interval)) // bytes per second, at most
	)
	w := prepare(t, nil)
	for _, n := range w.Nodes {
		appendConfig(t, n, fmt.Sprintf("log { segment_size = \"%dB\" }\nretain { size = \"%dB\" }\n", segment, size))
	}
	w.up()
	conn := w.naive()
	log := logv1.NewLogClient(conn)

	tailConn := w.naive()
	var seen atomic.Uint64
	tailed := make(chan error, 1)
	go func() { // joined below
		tailed <- harness.Tail(w.ctx, tailConn, 0, func(rec *logv1.Record) bool {
			return seen.Add(1) < count
		})
	}()
	var maxUsed int64
	sampleUsage := func() {
		for _, n := range w.Nodes {
			maxUsed = max(maxUsed, dirSize(n.DataDir))
		}
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	value := make([]byte, bytes)
	for i := range uint64(count) {
		<-tick.C
		_, _ = rand.Read(value) // the size counts compressed bytes
		// Make the consumer keep up, even on a busy machine. It is never behind by more than half of the
		// retained size.
		w.until("the consumer has kept up", func() error {
			if at := seen.Load(); len(tailed) == 0 && i > at+size/bytes/2 {
				return fmt.Errorf("the consumer is at %d of %d", at, i)
			}
			return nil
		})
		resp, err := log.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: value}})
		require.NoError(t, err)
		require.Equal(t, i, resp.GetOffset())
		sampleUsage()
	}
	require.NoError(t, <-tailed, "a consumer that keeps up gets no error")
	require.EqualValues(t, count, seen.Load())

	// While records flow, a disk holds the retained records, the records written since the leader's last check, the
	// records that await removal, and the parts of segments that cannot be deleted yet. The offset index, checkpoints
	// and other files are small.
	limit := size + 2*rate + (16*segment + 2*rate) + 4*segment + size/2
	t.Logf("%d MiB written; the fullest disk held %d KiB, at most %d KiB are allowed", count*bytes>>20, maxUsed>>10, limit>>10)
	require.Less(t, maxUsed, limit)
	w.until("disk usage falls to the retention limit", func() error {
		for _, n := range w.Nodes {
			// A log begins at a checkpoint. A node takes the next one when retention has passed the last, which the leader
			// checks every second. So the retained size and one second of records may lie between two checkpoints.
			if got := dirSize(n.DataDir); got > size+(size+rate)+4*segment+size/4 {
				return fmt.Errorf("%s takes %d KiB", n.Name, got>>10)
			}
		}
		return nil
	})

	w.awaitRest() // until then, retention advances at a different time on each node
	offsets, err := log.GetOffsets(w.ctx, &logv1.GetOffsetsRequest{})
	require.NoError(t, err)
	require.EqualValues(t, count, offsets.GetNext())
	require.Greater(t, offsets.GetLowest(), uint64(count/2))
	fromZero, err := log.ConsumeStream(w.ctx, &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = fromZero.Recv()
	info, _ := apierr.From(err)
	require.Equal(t, apierr.ReasonOutOfRange, info.Reason, "%v", err)
	logStart, ok := info.Uint(apierr.KeyLowest)
	require.True(t, ok)
	require.Equal(t, offsets.GetLowest(), logStart, "GetOffsets and the error report the same lowest offset")
	logStart, recs := w.readRetained(conn, logStart, count)
	require.Len(t, recs, int(count-logStart))

	n := w.follower()
	w.rejoinEmpty(n)
	first, rejoinedRecs := w.readRetained(w.dial("client", n), logStart, count)
	require.NotEmpty(t, rejoinedRecs)
	require.NoError(t, harness.CompareLogs(recs[first-logStart:], rejoinedRecs))
	resp, err := log.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: value}})
	require.NoError(t, err)
	require.EqualValues(t, count, resp.GetOffset())
}

// readRetained reads the records in [from, next). If retention has removed the start of that range, it begins at the
// log's lowest offset.
func (w *world) readRetained(conn *grpc.ClientConn, from, next uint64) (first uint64, recs []*logv1.Record) {
	w.t.Helper()
	for {
		recs, err := harness.ReadTo(w.ctx, conn, from, next)
		info, _ := apierr.From(err)
		if lowest, ok := info.Uint(apierr.KeyLowest); ok && info.Reason == apierr.ReasonOutOfRange && lowest > from {
			from = lowest
			continue
		}
		require.NoError(w.t, err)
		return from, recs
	}
}
