package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// storedTopics are the topics in each archive. "early" is written before a checkpoint, so a node restores it from
// that checkpoint. "late" is written afterwards, so a node replays it from the log.
var storedTopics = []string{"early", "late"}

// The current programs open the data directory of each release and find its topics, cursors and queues intact.
func TestReleasedTopics(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	if release := os.Getenv("LOGD_TEST_RELEASE"); release != "" {
		storeTopics(t, filepath.Join(releasedData, "topics", release+".tar.gz"))
	}
	archives, err := filepath.Glob(filepath.Join(releasedData, "topics", "*.tar.gz"))
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
			want := unpack(t, archive, w.Nodes[0].DataDir)
			c := w.startWithClient()
			require.NoError(t, harness.CompareLogs(want, w.storedRecords()))
			for _, name := range storedTopics {
				w.requireStoredState(c.Topic(name))
			}
		})
	}
}

func (w *world) startWithClient() *client.Client {
	w.up()
	return w.clientOf(w.proxy)
}

// storedRecords returns the records of storedTopics, and their dead letters.
func (w *world) storedRecords() (all []*logv1.Record) {
	for _, name := range storedTopics {
		for _, topic := range []string{name, name + ".dead"} {
			records, err := w.ReadTopic(w.ctx, w.Nodes[0], topic, w.topicNextOffset("client", topic))
			require.NoError(w.t, err)
			all = append(all, records...)
		}
	}
	return all
}

func storeTopics(t *testing.T, archive string) {
	w := prepare(t, nil, func(o *harness.Options) { o.Nodes, o.NodeConfig = 1, "log { segment_size = \"64KiB\" }\n" })
	c, n := w.startWithClient(), w.Nodes[0]
	for _, name := range storedTopics {
		_, err := logv1.NewTopicsClient(w.dial("admin", n)).CreateTopic(w.ctx, &logv1.CreateTopicRequest{Topic: name, RetainSeconds: storedSeconds})
		require.NoError(t, err)
		w.storeState(c.Topic(name))
		for !hasFile(n, "checkpoints/*") {
			_, err := c.Produce(w.ctx, &logv1.Record{})
			require.NoError(t, err)
		}
	}
	records := w.storedRecords()
	require.NoError(t, n.Stop(w.ctx))
	require.NoError(t, os.Remove(filepath.Join(n.DataDir, "gossip.snapshot")))
	pack(t, archive, n.DataDir, records)
}

const storedSeconds = 50 * 365 * 24 * 3600

// storeState gives a topic five records, a cursor, and a queue with a record in each state.
func (w *world) storeState(topic *client.Topic) {
	ok := func(_ any, err error) { w.t.Helper(); require.NoError(w.t, err) }
	for i := range 5 {
		ok(topic.ProduceOnce(w.ctx, fmt.Sprint(i), &logv1.Record{Value: fmt.Append(nil, i)}))
	}
	ok(topic.Cursor("billing").Rewind(w.ctx, 2))
	q := topic.Queue("mail")
	got, err := q.Receive(w.ctx, client.ReceiveOptions{Max: 4})
	require.NoError(w.t, err)
	ok(q.Retry(w.ctx, 0, "", got[1].GetReceipt()))
	ok(q.RunNow(w.ctx, 1)) // ends its backoff
	ok(q.GiveUp(w.ctx, "too hard", got[2].GetReceipt()))
	ok(q.Ack(w.ctx, got[3].GetReceipt()))
	ok(q.Release(w.ctx, 0, got[0].GetReceipt())) // its lease would outlive the restart
}

func (w *world) requireStoredState(topic *client.Topic) {
	described, err := topic.Describe(w.ctx)
	require.NoError(w.t, err)
	require.EqualValues(w.t, storedSeconds, described.GetRetainSeconds())
	next, err := topic.Cursor("billing").Next(w.ctx, "", 0)
	require.NoError(w.t, err)
	require.EqualValues(w.t, 2, next.GetRecord().GetOffset())
	got, err := topic.Queue("mail").Receive(w.ctx, client.ReceiveOptions{Max: 9})
	require.NoError(w.t, err)
	due := attempts{}
	for _, d := range got {
		due[d.GetRecord().GetOffset()] = d.GetAttempt()
	}
	require.Equal(w.t, attempts{0: 1, 1: 2, 4: 1}, due)
	for i := range uint64(6) { // five repeated request ids, then a new one
		at, err := topic.ProduceOnce(w.ctx, fmt.Sprint(i), &logv1.Record{Value: fmt.Append(nil, i)})
		require.NoError(w.t, err)
		require.Equal(w.t, i, at)
	}
}
