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
