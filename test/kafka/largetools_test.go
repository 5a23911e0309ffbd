package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/client"
)

func TestALargeDeadLetterCanBeErased(t *testing.T) {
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

	erased, err := files.Erase(ctx, 1)
	require.NoError(t, err)
	require.EqualValues(t, 2, erased.Records)
	for _, topic := range []string{"files", "files.dead"} {
		r, err := c.log.Topic(topic).Read(ctx, 1)
		require.NoError(t, err)
		require.True(t, client.IsErased(r), topic)
	}
}

func TestLargeJobsAreRedrivenInPlace(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	c.createTopic("files", 2, allowsLargest)
	require.NoError(t, produceBatch(dial(t, c.broker), "files", sizedBatch(5<<20, 1_048_000, 10, 3<<20)))
	queue := c.log.Topic("files").Queue("q")
	for range 4 {
		got, err := queue.Receive(ctx, client.ReceiveOptions{Max: 1})
		require.NoError(t, err)
		_, err = queue.GiveUp(ctx, "", got[0].GetReceipt())
		require.NoError(t, err)
	}
	for _, limit := range []uint64{2, 0} {
		sent, err := queue.Redrive(ctx, limit)
		require.NoError(t, err)
		require.EqualValues(t, 2, sent)
	}
	described, err := c.log.Topic("files:0").Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 4, described.GetNext())
}
