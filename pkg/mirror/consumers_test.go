package mirror

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/client"
)

// forcePromote promotes the target site by force, as if the source site were lost.
func forcePromote(from, to *site) {
	from.t.Helper()
	m := newMirror(from, to)
	m.source.configured = nil
	_, err := m.Promote(from.t.Context(), "", true)
	require.NoError(from.t, err)
}

// giveUpNext makes the next record of the queue a dead letter.
func giveUpNext(t *testing.T, q *client.Queue) {
	t.Helper()
	got, err := q.Receive(t.Context(), client.ReceiveOptions{})
	require.NoError(t, err)
	require.Len(t, got, 1)
	_, err = q.GiveUp(t.Context(), "", got[0].GetReceipt())
	require.NoError(t, err)
}

func TestAPlannedTakeoverLetsNoConsumerSkipDroppedRecords(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 5)
	billing := a.Topic("orders").Cursor("billing")
	_, err := billing.Rewind(ctx, 4)
	require.NoError(t, err)
	require.Empty(t, mirrorOnce(a, b).Problems)
	b.expire("orders")

	s, err := newMirror(a, b).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, `cursor "billing" of topic "orders" has not finished the offsets below 5`)
	require.False(t, s.SourceSealed)

	_, err = billing.Rewind(ctx, 5)
	require.NoError(t, err)
	s, err = newMirror(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	require.Equal(t, []uint64{5, 5}, []uint64{s.Dropped, topicOf(s, "orders").Dropped})
}

func TestWhichConsumersWouldSkip(t *testing.T) {
	for name, tc := range map[string]struct {
		begin uint64 // the lowest offset of the copy; the source has the offsets 100 to 199
		next  record.Offset
		open  []entry.Open
		skips bool
	}{
		"at the first record of both":        {begin: 100, next: 100},
		"at the first record of the source":  {begin: 101, next: 100, skips: true},
		"at the first record of the copy":    {begin: 150, next: 150},
		"overtaken, and the copy is near":    {begin: 110, next: 7},
		"overtaken, and the copy lacks much": {begin: 111, next: 7, skips: true},
		"an open record is gone in both":     {begin: 150, next: 160, open: []entry.Open{{Offset: 7}}},
		"an open record is gone in the copy": {begin: 150, next: 160, open: []entry.Open{{Offset: 7}, {Offset: 149}}, skips: true},
	} {
		queue := entry.Progress{
			Consumer: record.Consumer{Topic: "t", Name: "q", Queue: true}, Next: tc.next, Open: tc.open,
			QueueConfig: record.QueueConfig{Lease: time.Second, MaxAttempts: 1, MaxOpen: 10},
		}
		p := &pair{
			state: Copying, next: 200, target: &nodev1.MirrorTopic{Lowest: tc.begin},
			source: &nodev1.MirrorTopic{Lowest: 100, Next: 200, Consumers: [][]byte{queue.Append(nil)}},
		}
		require.Equal(t, tc.skips, p.skippingConsumer() != "", name)
	}
}

// The source's stream describes a new topic when it first reaches the topic. A lagging mirror gets that message late,
// so the retention age in it may be outdated.
func TestTheStreamDoesNotRestoreAnOldRetainAge(t *testing.T) {
	ctx, a, b := twoSites(t)
	topic, err := a.Topic("orders").Create(ctx, 24*time.Hour)
	require.NoError(t, err)
	mirrorOnce(a, b)
	s := &session{Mirror: newMirror(a, b), task: &task{}, read: &nodev1.ReadRequest{Offsets: map[uint64]uint64{}}}
	require.NoError(t, s.survey(ctx))
	require.NoError(t, s.write(ctx, &nodev1.ReadResponse{
		Topics:  []*nodev1.MirrorTopic{{Name: "orders", Id: topic.GetId(), Settings: &nodev1.TopicSettings{RetainNanos: int64(time.Second)}}},
		Batches: []*nodev1.MirrorBatch{{Topic: "orders", TopicId: topic.GetId(), Count: 1, Records: []byte{0}}},
	}, inbox{}))
	copied, err := b.Topic("orders").Describe(ctx)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 24 * 3600}, []uint64{copied.GetNext(), copied.GetRetainSeconds()})
}

func TestAQueueWaitsForItsStoppedDeadLetters(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	mail := a.Topic("orders").Queue("mail")
	_, err := mail.Ensure(ctx, nil)
	require.NoError(t, err)
	mirrorOnce(a, b)
	require.NoError(t, mail.Delete(ctx))
	_, err = a.Topic("orders.dead").Delete(ctx)
	require.NoError(t, err)
	_, err = mail.Ensure(ctx, nil)
	require.NoError(t, err)
	giveUpNext(t, mail)
	require.Equal(t, Recreated, topicOf(mirrorOnce(a, b), "orders.dead").State)

	forcePromote(a, b)
	got, err := b.Topic("orders").Queue("mail").Receive(ctx, client.ReceiveOptions{Max: 5})
	require.NoError(t, err)
	require.Len(t, got, 2, "the target has no dead letter, so the record is delivered again")
}

func TestAPromotionGivesEachQueueATopicForDeadLetters(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	_, err := a.Topic("orders").Queue("mail").Ensure(ctx, nil)
	require.NoError(t, err)
	mirrorOnce(a, b)
	_, err = b.Topic("orders.dead").Delete(ctx)
	require.NoError(t, err)

	forcePromote(a, b)
	giveUpNext(t, b.Topic("orders").Queue("mail"))
	letters, err := b.records("orders.dead")
	require.NoError(t, err)
	require.Len(t, letters, 1)
}
