package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestALargeDeadLetterIsNotAppendedAndCanBeErased(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	c.createTopic("files", 1, allowsLargest)
	require.NoError(t, produceBatch(dial(t, c.broker), "files", sizedBatch(10, largestValue)))
	files := c.log.Topic("files")
	queue := files.Queue("q")
	for range 2 {
		got, err := queue.Receive(ctx, client.ReceiveOptions{Max: 1})
		require.NoError(t, err)
		_, err = queue.GiveUp(ctx, "", got[0].GetReceipt())
		require.NoError(t, err)
	}

	sent, err := queue.Redrive(ctx, 0)
	require.EqualValues(t, 1, sent)
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), "%v", err)
	require.ErrorContains(t, err, "topic files.dead stopped at offset 1")
	require.ErrorContains(t, err, "for all but Kafka's clients")

	erased, err := files.Erase(ctx, 1)
	require.NoError(t, err)
	require.EqualValues(t, 2, erased.Records)
	for _, topic := range []string{"files", "files.dead"} {
		r, err := c.log.Topic(topic).Read(ctx, 1)
		require.NoError(t, err)
		require.True(t, client.IsErased(r), topic)
	}
}

// The second size fits a part, so it is the proxy that refuses it.
func TestARedrivePassesTheLargeLettersThatNeedNoAppend(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	c.createTopic("files", 2, allowsLargest)
	require.NoError(t, produceBatch(dial(t, c.broker), "files", sizedBatch(5<<20, 1_048_000, 10, 1_048_000)))
	files := c.log.Topic("files:0")
	queue := files.Queue("q")
	for range 4 {
		got, err := queue.Receive(ctx, client.ReceiveOptions{Max: 1})
		require.NoError(t, err)
		_, err = queue.GiveUp(ctx, "", got[0].GetReceipt())
		require.NoError(t, err)
	}
	_, err := queue.RunNow(ctx, 0)
	require.NoError(t, err)
	_, err = queue.Cancel(ctx, 1)
	require.NoError(t, err)

	sent, err := c.log.Topic("files").Queue("q").Redrive(ctx, 0)
	require.EqualValues(t, 1, sent)
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), "%v", err)
	require.ErrorContains(t, err, "stopped at offset 3")

	cancelled, err := queue.Cancel(ctx, 3)
	require.NoError(t, err)
	require.EqualValues(t, 1, cancelled, "the refusal has left the job dead")
	sent, err = queue.Redrive(ctx, 0)
	require.NoError(t, err)
	require.Zero(t, sent)
	described, err := files.Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 5, described.GetNext(), "only the small letter was appended")
}

func TestALargeLetterChangesNoKey(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	c.createTopic("files", 1, allowsLargest)
	files := c.log.Topic("files")
	_, err := files.Set(ctx, client.TopicSettings{Keys: new(client.KeysHistory)})
	require.NoError(t, err)
	conn := dial(t, c.broker)
	require.NoError(t, produceBatch(conn, "files", sizedBatch(2<<20, 3<<20)))
	queue := files.Queue("q")
	for range 2 {
		got, err := queue.Receive(ctx, client.ReceiveOptions{Max: 1})
		require.NoError(t, err)
		_, err = queue.GiveUp(ctx, "", got[0].GetReceipt())
		require.NoError(t, err)
	}
	require.NoError(t, produceBatch(conn, "files", sizedBatch(10)))

	sent, err := queue.Redrive(ctx, 0)
	require.EqualValues(t, 1, sent, "k0 has a newer value, so its job runs again in place")
	require.ErrorContains(t, err, "stopped at offset 1")
	described, err := files.Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 3, described.GetNext())
}
