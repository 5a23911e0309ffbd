package e2e_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// storedContents is contents.json of cluster/format-2.tar.gz. The archive's README.md describes the data.
type storedContents struct {
	Topics   map[string]storedTopic
	SHA256   map[string]string                          // by topic; see digestOf
	Cursors  map[string]storedCursor                    // by <topic>/<name>
	Queues   map[string]storedQueue                     // by <topic>/<name>
	IDs      [][3]any                                   // topic, request id, offset
	Batches  map[string][]string                        // by request id: the offsets in orders and audit
	Tokens   map[string]string                          // by cursor of orders
	Receipts map[string]struct{ Open, Finished string } // by queue of jobs
}

type (
	storedTopic  struct{ ID, Lowest, Next, RetainSeconds uint64 }
	storedCursor struct{ Next, Lag uint64 }
	storedQueue  struct {
		FirstOpen, Lag, Dead, Skipped uint64
		Settings                      storedSettings
	}
	storedSettings struct {
		LeaseMs, MaxAttempts, MaxInFlight uint32
		ByKey, Paused                     bool
	}
)

func readStoredContents(t *testing.T, dir string) *storedContents {
	text, err := os.ReadFile(filepath.Join(dir, "contents.json"))
	require.NoError(t, err)
	var want storedContents
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	require.NoError(t, d.Decode(&want))
	return &want
}

// A released cluster with topics, cursors and queues opens with all of its state, and so does its backup.
func TestReleasedFormat2(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	dir := extract(t, format2Cluster)
	want := readStoredContents(t, dir)

	fromDataDirs := func(t *testing.T, before func(*world)) {
		t.Parallel()
		dir := extract(t, format2Cluster)
		w := prepare(t, nil, withLongHeartbeat) // a failover would fail a command
		w.installDataDirs(filepath.Join(dir, "d"))
		for _, n := range w.Nodes {
			w.logd("inspect", "verify", n.DataDir)
		}
		c := w.startWithClient()
		before(w)
		want.requireRetriesRecognized(w, c)
		joiner, err := w.AddNode(0)
		require.NoError(t, err)
		w.boot(joiner)
		require.NoError(t, w.NodeReady(w.ctx, joiner))
		want.requireTopics(w, c)
		want.requireConsumers(w, c)
		want.requireTokensValid(w, c)
		want.requireAppends(w, c)
	}
	t.Run("data directories", func(t *testing.T) { fromDataDirs(t, func(*world) {}) })
	t.Run("packed", func(t *testing.T) {
		fromDataDirs(t, func(w *world) { w.migrate(slices.Collect(maps.Keys(want.Topics))...) })
	})
	t.Run("backup", func(t *testing.T) {
		t.Parallel()
		w, backup := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 }), filepath.Join(dir, "backup.logd")
		w.logd("inspect", "verify", backup)
		w.logd("inspect", "import", "-no-gap", "-i", backup, "-name", w.Nodes[0].Name, w.Nodes[0].DataDir)
		c := w.startWithClient()
		for name, token := range want.Tokens {
			require.Equal(t, apierr.ReasonCursorMoved, apierr.ReasonOf(c.Topic("orders").Cursor(name).Commit(w.ctx, token)))
		}
		for name, r := range want.Receipts {
			_, err := c.Topic("jobs").Queue(name).Ack(w.ctx, r.Open)
			require.Equal(t, apierr.ReasonQueueNotFound, apierr.ReasonOf(err))
		}
		want.requireTopics(w, c)
		want.requireConsumers(w, c)
		want.requireAppends(w, c)
	})
}

// requireRetriesRecognized sends the stored requests again, and requires their first offsets.
func (s *storedContents) requireRetriesRecognized(w *world, c *client.Client) {
	for _, request := range s.IDs {
		topic, id := fmt.Sprint(request[0]), fmt.Sprint(request[1])
		offset, err := c.Topic(topic).ProduceOnce(w.ctx, id, &logv1.Record{Key: []byte("id"), Value: []byte("once " + id)})
		require.NoError(w.t, err)
		require.EqualValues(w.t, request[2], offset, "%s in %s", id, topic)
	}
	for id, want := range s.Batches {
		r := &logv1.Record{Value: []byte(id)}
		offsets, err := c.ProduceBatch(w.ctx, id, c.Topic("orders").Part(r, r), c.Topic("audit").Part(r, r))
		require.NoError(w.t, err)
		require.Equal(w.t, fmt.Sprint(want), fmt.Sprint(offsets))
	}
}

// requireTopics requires exactly the stored topics, with their records on every node.
func (s *storedContents) requireTopics(w *world, c *client.Client) {
	list, err := c.Topics(w.ctx, "")
	require.NoError(w.t, err)
	topics, digests := map[string]storedTopic{}, map[string]string{}
	for _, t := range list {
		name := t.GetName()
		topics[name] = storedTopic{t.GetId(), t.GetLowest(), t.GetNext(), t.GetRetainSeconds()}
		digests[name] = digestOf(w.t, w.logdJSON("consume", "-address", w.proxy.Addr, "-topic", name, "-from", "earliest"))
		require.NoError(w.t, w.CompareNodes(w.ctx, w.Nodes, name, t.GetNext(), func([]*logv1.Record) error { return nil }))
	}
	require.Equal(w.t, s.SHA256, digests)
	require.Equal(w.t, s.Topics, topics)
}

// digestOf hashes the output of logd consume as a JSON list of [offset, time, key, value, headers], written on one line
// with a space after each comma and colon.
func digestOf(t *testing.T, lines []byte) string {
	rows := [][]json.RawMessage{}
	for line := range bytes.Lines(lines) {
		var r map[string]json.RawMessage
		require.NoError(t, json.Unmarshal(line, &r))
		rows = append(rows, []json.RawMessage{r["offset"], r["time"], r["key"], r["value"], r["headers"]})
	}
	text, err := json.MarshalIndent(rows, "", "")
	require.NoError(t, err)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.NewReplacer(",\n", ", ", "\n", "").Replace(string(text)))))
}

// requireConsumers requires exactly the stored cursors and queues. It resumes the queues and leases their records.
func (s *storedContents) requireConsumers(w *world, c *client.Client) {
	cursors, err := c.Cursors(w.ctx, "")
	require.NoError(w.t, err)
	require.Len(w.t, cursors, len(s.Cursors))
	for _, k := range cursors {
		require.Equal(w.t, s.Cursors[k.GetTopic()+"/"+k.GetName()], storedCursor{k.GetNext(), k.GetLag()}, "%v", k)
	}
	queues, err := c.Queues(w.ctx, "")
	require.NoError(w.t, err)
	require.Len(w.t, queues, len(s.Queues))
	for _, q := range queues {
		set := q.GetSettings()
		require.Equal(w.t, s.Queues[q.GetTopic()+"/"+q.GetName()], storedQueue{
			q.GetFirstOpen(), q.GetLag(), q.GetDead(), q.GetSkipped(),
			storedSettings{set.GetLeaseMs(), set.GetMaxAttempts(), set.GetMaxInFlight(), set.GetByKey(), set.GetPaused()},
		}, "%v", q)

		want := map[uint64]uint32{10: 1, 11: 1, 12: 1} // the attempt by offset
		if !set.GetByKey() {
			want = map[uint64]uint32{3: 2, 4: 3, 6: 1}
			for offset := uint64(8); offset < 20; offset++ {
				want[offset] = 1
			}
		}
		queue, got := c.Topic(q.GetTopic()).Queue(q.GetName()), map[uint64]uint32{}
		_, err := queue.Set(w.ctx, &logv1.QueueSettings{Paused: new(false)})
		require.NoError(w.t, err)
		deliveries, err := queue.Receive(w.ctx, client.ReceiveOptions{Max: 50, Wait: waitTimeout})
		require.NoError(w.t, err)
		for _, d := range deliveries {
			got[d.GetRecord().GetOffset()] = d.GetAttempt()
		}
		require.Equal(w.t, want, got, q.GetName())
	}
}

// requireTokensValid commits the stored tokens, and acknowledges the stored receipts.
func (s *storedContents) requireTokensValid(w *world, c *client.Client) {
	for name, token := range s.Tokens {
		cursor := c.Topic("orders").Cursor(name)
		require.NoError(w.t, cursor.Commit(w.ctx, token))
		moved, err := cursor.Describe(w.ctx)
		require.NoError(w.t, err)
		require.Equal(w.t, s.Cursors["orders/"+name].Next+1, moved.GetNext())
	}
	for name, r := range s.Receipts {
		results, err := c.Topic("jobs").Queue(name).Ack(w.ctx, r.Open, r.Finished)
		require.NoError(w.t, err)
		require.Equal(w.t, []logv1.AckResult{logv1.AckResult_ACK_RESULT_OK, logv1.AckResult_ACK_RESULT_ALREADY_DONE}, results)
	}
}

// requireAppends requires that each topic continues at its stored end.
func (s *storedContents) requireAppends(w *world, c *client.Client) {
	for name, t := range s.Topics {
		offset, err := c.Topic(name).Produce(w.ctx, &logv1.Record{Value: []byte("after the upgrade")})
		require.NoError(w.t, err)
		require.Equal(w.t, t.Next, offset, name)
	}
}
