package mirror

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/client"
)

// force promotes to as if from were lost.
func force(from, to *site) {
	from.t.Helper()
	blind := between(from, to)
	blind.source.given = nil
	_, err := blind.Promote(from.t.Context(), "", true)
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

func TestAPlannedTakeoverLetsNoConsumerSkipWhatTheTargetDropped(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	_, err := a.Topic("orders").Cursor("abandoned").Rewind(ctx, 0)
	require.NoError(t, err)
	a.expire("orders")
	a.produce("orders", 5)
	billing := a.Topic("orders").Cursor("billing")
	_, err = billing.Rewind(ctx, 5)
	require.NoError(t, err)
	require.Empty(t, once(a, b).Problems)
	b.expire("orders")

	s, err := between(a, b).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, `cursor "billing" of topic "orders" is at offset 5, but the copy begins at 6`)
	require.False(t, s.SourceSealed)

	_, err = billing.Rewind(ctx, 6)
	require.NoError(t, err)
	s, err = between(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	require.Equal(t, []uint64{5, 5}, []uint64{s.Dropped, topicOf(s, "orders").Dropped})
}

// The stream describes a new topic when it meets it, and a mirror that lags gets that message late.
func TestTheStreamSetsNoOutdatedAge(t *testing.T) {
	ctx, a, b := twoSites(t)
	topic, err := a.Topic("orders").Create(ctx, 24*time.Hour)
	require.NoError(t, err)
	once(a, b)
	s := &session{Mirror: between(a, b), task: &task{}, read: &nodev1.ReadRequest{Offsets: map[uint64]uint64{}}}
	require.NoError(t, s.survey(ctx))
	require.NoError(t, s.write(ctx, &nodev1.ReadResponse{
		Topics:  []*nodev1.MirrorTopic{{Name: "orders", Id: topic.GetId(), RetainNanos: int64(time.Second)}},
		Batches: []*nodev1.MirrorBatch{{Topic: "orders", TopicId: topic.GetId(), Count: 1, Records: []byte{0}}},
	}, nil))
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
	once(a, b)
	require.NoError(t, mail.Delete(ctx))
	_, err = a.Topic("orders.dead").Delete(ctx)
	require.NoError(t, err)
	giveUpNext(t, mail)
	require.Equal(t, Recreated, topicOf(once(a, b), "orders.dead").State)

	force(a, b)
	got, err := b.Topic("orders").Queue("mail").Receive(ctx, client.ReceiveOptions{Max: 5})
	require.NoError(t, err)
	require.Len(t, got, 2, "the target has no dead letter, so the record comes again")
}

func TestAPromotionGivesEachQueueATopicForDeadLetters(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	_, err := a.Topic("orders").Queue("mail").Ensure(ctx, nil)
	require.NoError(t, err)
	once(a, b)
	_, err = b.Topic("orders.dead").Delete(ctx)
	require.NoError(t, err)

	force(a, b)
	giveUpNext(t, b.Topic("orders").Queue("mail"))
	letters, err := b.records("orders.dead")
	require.NoError(t, err)
	require.Len(t, letters, 1)
}
