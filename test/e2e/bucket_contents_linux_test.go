package e2e_test

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// contents is what clients have stored in a cluster: events with a cursor, accounts with keys, and mails with a queue.
type contents struct {
	records map[string][]*logv1.Record // by topic and offset
	cursor  uint64                     // the next event
	job     uint64                     // the next mail that is ready
}

func newContents(w *world) *contents {
	c := w.clientOf(w.proxy)
	w.createTopics("events", "accounts", "mails")
	w.runAtLeader("topic", "set", "-keys", "history", "accounts")
	_, err := c.Topic("mails").Queue(consumerName).Ensure(w.ctx, &logv1.QueueSettings{LeaseMs: new(uint32(time.Hour.Milliseconds()))})
	require.NoError(w.t, err)
	return &contents{records: map[string][]*logv1.Record{}}
}

// randomRecord has a value that packs cannot compress.
func randomRecord() *logv1.Record {
	rec := &logv1.Record{
		Key: fmt.Append(nil, rand.N(40)), Value: make([]byte, rand.N(4<<10)), Timestamp: time.Now().UnixNano(),
		Headers: []*logv1.Header{{Key: "id", Value: []byte(crand.Text())}},
	}
	_, _ = crand.Read(rec.Value) // never fails
	return rec
}

// writeTime keeps writes below the rate at which a leader puts off packing, so that faults meet uploads.
func writeTime(bytes int64) time.Duration { return time.Duration(bytes) * time.Second / (6 << 20) }

// write produces values of at least that size.
func (want *contents) write(ctx context.Context, c *client.Client, bytes int64) error {
	for written, begun := int64(0), time.Now(); written < bytes; harness.Sleep(ctx, writeTime(written)-time.Since(begun)) {
		var parts []*logv1.TopicRecords
		for topic, count := range map[string]int{"events": 24, "accounts": 2, "mails": 2, fmt.Sprint("rare", rand.N(3)): 1} {
			part := c.Topic(topic).PartAt(uint64(len(want.records[topic])))
			for range count {
				rec := randomRecord()
				part.Records, written = append(part.Records, rec), written+int64(len(rec.Value))
			}
			parts, want.records[topic] = append(parts, part), append(want.records[topic], part.Records...)
		}
		if _, err := c.ProduceBatch(ctx, crand.Text(), parts...); err != nil {
			return err
		}
	}
	return nil
}

// consume requires that the cursor and the queue continue where they were. It leaves a finished, a dead, a delayed and a
// scheduled job.
func (want *contents) consume(w *world) {
	ok := func(_ any, err error) { w.t.Helper(); require.NoError(w.t, err) }
	c := w.clientOf(w.proxy)
	cursor := c.Topic("events").Cursor(consumerName)
	event, err := cursor.Next(w.ctx, "", 0)
	require.NoError(w.t, err)
	want.requireRecord(w, "events", want.cursor, event.GetRecord())
	require.NoError(w.t, cursor.Commit(w.ctx, event.GetDone()))
	want.cursor++

	q := c.Topic("mails").Queue(consumerName)
	receive := func() string {
		got, err := q.Receive(w.ctx, client.ReceiveOptions{Max: 1, Wait: 20 * time.Second})
		require.NoError(w.t, err)
		require.Len(w.t, got, 1)
		want.requireRecord(w, "mails", want.job, got[0].GetRecord())
		want.job++
		return got[0].GetReceipt()
	}
	ok(q.Ack(w.ctx, receive()))
	ok(q.GiveUp(w.ctx, "no such address", receive()))
	ok(q.Retry(w.ctx, time.Hour, "the mailbox is full", receive()))
	mail := randomRecord()
	ok(c.Topic("mails").Schedule(w.ctx, client.After(time.Hour), mail))
	want.records["mails"] = append(want.records["mails"], mail)
}

func (want *contents) requireRecord(w *world, topic string, offset uint64, got *logv1.Record) {
	w.t.Helper()
	rec := want.records[topic][offset]
	rec.Offset, rec.Term = offset, got.GetTerm()
	require.True(w.t, proto.Equal(rec, got), "offset %d of %s is\n%v\ninstead of\n%v", offset, topic, got, rec)
}

// requireRecords reads every record from one node.
func (want *contents) requireRecords(w *world, n *harness.Node) {
	for topic, records := range want.records {
		got, err := w.ReadTopic(w.ctx, n, topic, w.topicNextOffset("client", topic))
		require.NoError(w.t, err, "%s on %s", topic, n.Name)
		require.Equal(w.t, len(records), len(got), topic)
		for offset, rec := range got {
			want.requireRecord(w, topic, uint64(offset), rec)
		}
	}
}

// requireKeys reads the history and the newest record of every key.
func (want *contents) requireKeys(w *world) {
	byKey, topic := map[string][]uint64{}, w.clientOf(w.proxy).Topic("accounts")
	for offset, rec := range want.records["accounts"] {
		byKey[string(rec.Key)] = append(byKey[string(rec.Key)], uint64(offset))
	}
	for name, offsets := range byKey {
		key := topic.Key(name).Linearizable()
		newest, err := key.Get(w.ctx)
		require.NoError(w.t, err)
		want.requireRecord(w, "accounts", offsets[len(offsets)-1], newest)
		var got []uint64
		for rec, err := range key.History(w.ctx) {
			require.NoError(w.t, err)
			want.requireRecord(w, "accounts", rec.GetOffset(), rec)
			got = append(got, rec.GetOffset())
		}
		require.Equal(w.t, offsets, got, "key %s", name)
	}
}

// describeState returns the named topics, cursors, queues, jobs and dead letters, without the figures that change by themselves.
func (w *world) describeState() (lines []string) {
	c := w.clientOf(w.proxy)
	add := func(m fmt.Stringer) { lines = append(lines, m.String()) }
	topics, err := c.Topics(w.ctx, "")
	require.NoError(w.t, err)
	for _, topic := range topics {
		topic.HeldBytes, topic.StoredBytes = 0, 0
		if topic.Name != "default" {
			add(topic)
		}
	}
	cursor, err := c.Topic("events").Cursor(consumerName).Describe(w.ctx)
	require.NoError(w.t, err)
	q := c.Topic("mails").Queue(consumerName)
	queue, err := q.Describe(w.ctx)
	require.NoError(w.t, err)
	require.Positive(w.t, min(queue.Jobs.GetDead(), queue.Jobs.GetDelayed(), queue.Jobs.GetScheduled()), "%v", queue)
	cursor.LagMs, queue.LagMs = 0, 0
	add(cursor)
	add(queue)
	for job, err := range q.Jobs(w.ctx, client.JobFilter{}) {
		require.NoError(w.t, err)
		add(job)
		if job.DeadLetter != nil {
			letter, err := c.Topic("mails.dead").ReadLinearizable(w.ctx, job.GetDeadLetter())
			require.NoError(w.t, err)
			add(letter)
		}
	}
	return lines
}
