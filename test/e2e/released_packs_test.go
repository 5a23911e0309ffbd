package e2e_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// The current programs find the packs, keys, jobs, partitions, groups and transactions of each release: in its data directory, its backup and its bucket.
// They then deliver the jobs, and accept new writes. writeSample makes the archives.
func TestReleasedPacks(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	if release := os.Getenv("LOGD_TEST_RELEASE"); release != "" {
		writeSample(t, filepath.Join(releasedData, "packs", release+".tar.gz"))
	}
	archives, err := filepath.Glob(filepath.Join(releasedData, "packs", "*.tar.gz"))
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		for name, check := range map[string]func(s *sample, w *world, dir string){
			"data directory": (*sample).openLocal,
			"evicted packs":  (*sample).openEvicted,
			"backup":         (*sample).importBackup,
			"restore point":  (*sample).restoreFromBucket,
		} {
			t.Run(filepath.Base(archive)+"/"+name, func(t *testing.T) {
				t.Parallel()
				dir := extract(t, archive)
				check(readSample(t, dir), prepareManaged(t), dir)
			})
		}
	}
}

// readSample returns the sample whose archive was extracted to dir.
func readSample(t *testing.T, dir string) *sample {
	s := &sample{dir: dir}
	d := json.NewDecoder(strings.NewReader(testutil.ReadFile(t, filepath.Join(dir, sampleContents))))
	d.DisallowUnknownFields()
	require.NoError(t, d.Decode(s))
	return s
}

func (s *sample) openLocal(w *world, dir string) {
	n := w.Nodes[0]
	require.NoError(w.t, os.Rename(filepath.Join(dir, sampleLocal), n.DataDir))
	w.logd("inspect", "verify", n.DataDir)
	startedAt := time.Now()
	c := w.startWithClient()
	s.requireKafkaSessions(w, startedAt)
	s.requireContents(w, c)
	w.compact("early.history") // the current code packs the release's log, and rewrites its packs
	s.requireContents(w, c)
	s.requireSameCluster(w, c)
	s.requireProgress(w, c)
	w.stop(n)
	w.logd("inspect", "verify", n.DataDir)
}

func (s *sample) openEvicted(w *world, dir string) {
	n := w.Nodes[0]
	require.NoError(w.t, os.Rename(filepath.Join(dir, sampleEvicted), n.DataDir))
	w.useBucket(serveObjects(w.t, filepath.Join(dir, sampleBucket)))
	startedAt := time.Now()
	c := w.startWithClient()
	s.requireKafkaSessions(w, startedAt)
	s.requireContents(w, c)
	require.Positive(w.t, w.gauge(n.Admin, "logd_bucket_evicted_bytes"))
	changedAt := time.Now()
	s.requireSameCluster(w, c)
	s.requireProgress(w, c)
	w.until("the node continues in the release's bucket", func() error {
		at := time.UnixMilli(int64(1e3 * w.gauge(n.Admin, "logd_bucket_restore_point_timestamp_seconds")))
		if at.Before(changedAt) {
			return fmt.Errorf("its restore point is from %v", at)
		}
		return nil
	})
	require.Zero(w.t, w.gauge(n.Admin, "logd_bucket_bad_objects"))
}

func (s *sample) importBackup(w *world, dir string) {
	n := w.Nodes[0]
	backup := filepath.Join(dir, sampleBackup)
	w.logd("inspect", "verify", backup)
	w.logd("inspect", "import", "-no-gap", "-i", backup, "-name", n.Name, n.DataDir)
	s.requireNewCluster(w)
}

func (s *sample) restoreFromBucket(w *world, dir string) {
	w.restoreFrom(filepath.Join(dir, sampleBucket))
	s.requireNewCluster(w)
}

// restoreFrom makes the first node's data directory from the objects that saveObjects has written to dir.
func (w *world) restoreFrom(dir string) {
	n := w.Nodes[0]
	from := serveObjects(w.t, dir).Options(samplePrefix)
	w.logd("restore", "-no-gap", "-from", from.URL, "-from-endpoint", from.Endpoint, "-from-credentials-file", from.CredentialsFile, "-name", n.Name, n.DataDir)
}

// requireSameCluster uses the sample's request ids, tokens and receipts. The newest request ids count at any age.
func (s *sample) requireSameCluster(w *world, c *client.Client) {
	s.requireTransactionsCommit(w, c)
	for _, r := range s.Replaced {
		r.requirePast(w, c)
	}
	for _, r := range s.Requests {
		require.Equal(w.t, r.Offset, r.send(w, c), "%+v", r)
	}
	for _, token := range s.Tokens {
		cursor := c.Topic(token.Topic).Cursor(token.Consumer)
		require.NoError(w.t, cursor.Commit(w.ctx, token.Text))
		moved, err := cursor.Describe(w.ctx)
		require.NoError(w.t, err)
		require.Equal(w.t, s.Topics[token.Topic].Cursors[token.Consumer]+1, moved.GetNext())
	}
	for _, r := range s.Receipts {
		results, err := c.Topic(r.Topic).Queue(r.Consumer).Release(w.ctx, 0, r.Text)
		require.NoError(w.t, err)
		require.Equal(w.t, []logv1.AckResult{logv1.AckResult_ACK_RESULT_OK}, results)
	}
}

// requireNewCluster starts a restored node. It must have the sample's contents, and refuse its tokens.
func (s *sample) requireNewCluster(w *world) {
	c := w.startWithClient()
	s.endLeases()
	s.requireContents(w, c)
	s.requireTransactionsAborted(w, c)
	for _, token := range s.Tokens {
		err := c.Topic(token.Topic).Cursor(token.Consumer).Commit(w.ctx, token.Text)
		require.Equal(w.t, apierr.ReasonCursorMoved, apierr.ReasonOf(err))
	}
	s.requireProgress(w, c)
}

// requireProgress finishes all jobs, appends to each topic at its stored end, and writes each key on a condition.
func (s *sample) requireProgress(w *world, c *client.Client) {
	for name, want := range s.Topics {
		topic := c.Topic(name)
		if want.Queues["work"].Cron != "" { // its ticks move the topic's end
			want.requireTicks(w, topic.Queue("work"))
			continue
		}
		for queue, q := range want.Queues {
			q.requireUrgentFirst(w, topic.Queue(queue))
			q.requireDeliveries(w, topic.Queue(queue))
		}
		added := &logv1.Record{Key: []byte("new"), Value: []byte("after the upgrade")}
		require.NoError(w.t, topic.ProduceAt(w.ctx, "", want.Next, added), name)
		got, err := topic.Read(w.ctx, want.Next)
		require.NoError(w.t, err, name)
		require.Equal(w.t, added.GetValue(), got.GetValue())
		for key, history := range want.Histories {
			conditional := topic.Key(key).IfAbsent()
			if len(history) > 0 {
				conditional = topic.Key(key).IfOffset(history[len(history)-1].Offset)
			}
			_, err := conditional.Append(w.ctx, "", &logv1.Record{})
			require.NoError(w.t, err, "%s in %s", key, name)
		}
	}
}

// requireDeliveries runs all unfinished jobs now. It leaves out the dead ones, which the leader may be about to forget.
func (q sampleQueue) requireDeliveries(w *world, queue *client.Queue) {
	open := maps.Clone(q.Jobs)
	maps.DeleteFunc(open, func(_ uint64, j sampleJob) bool { return j.State == logv1.JobState_JOB_STATE_DEAD })
	_, err := queue.RunNow(w.ctx, slices.Sorted(maps.Keys(open))...)
	require.NoError(w.t, err)
	for len(open) > 0 {
		got, err := queue.Receive(w.ctx, client.ReceiveOptions{Wait: waitTimeout})
		require.NoError(w.t, err)
		require.Len(w.t, got, 1, "undelivered: %v", open)
		record := sampleRecordOf(got[0].GetRecord())
		require.Equal(w.t, open[record.Offset].Record, record)
		require.Equal(w.t, open[record.Offset].Failures+1, got[0].GetAttempt())
		_, err = queue.Ack(w.ctx, got[0].GetReceipt())
		require.NoError(w.t, err)
		delete(open, record.Offset)
	}
}
