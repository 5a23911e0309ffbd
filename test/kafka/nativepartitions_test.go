package kafka_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestNativeConsumersUsePartitionsThroughAProxy(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c.createTopic("orders", 2)
	for _, name := range []string{"orders:1", "orders:0"} {
		topic := c.log.Topic(name)
		_, err := topic.Produce(ctx, &logv1.Record{Value: []byte(name)})
		require.NoError(t, err)

		cursor := topic.Cursor("billing")
		err = cursor.Follow(ctx, client.FollowOptions{}, func(res *logv1.ConsumeResponse) error {
			require.Equal(t, name, string(res.Record.Value))
			require.NoError(t, cursor.Commit(ctx, res.Done))
			return context.Canceled
		})
		require.ErrorIs(t, err, context.Canceled)

		receiveOne := func(q *client.Queue) string {
			jobs, err := q.Receive(ctx, client.ReceiveOptions{Max: 9})
			require.NoError(t, err)
			require.Len(t, jobs, 1)
			return jobs[0].Receipt
		}
		mail := topic.Queue("mail")
		_, err = mail.GiveUp(ctx, "bounced", receiveOne(mail))
		require.NoError(t, err)
		sent, err := mail.Redrive(ctx, 0)
		require.NoError(t, err)
		require.EqualValues(t, 1, sent)
		results, err := mail.Ack(ctx, receiveOne(mail))
		require.NoError(t, err)
		require.Equal(t, []logv1.AckResult{logv1.AckResult_ACK_RESULT_OK}, results)
		receiveOne(topic.Queue("other")) // the redrive has appended nothing
	}
}

// KF10
func TestGrowingEndsANativeStreamThroughAProxy(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	topic := c.log.Topic("orders")
	_, err := topic.Produce(ctx, &logv1.Record{})
	require.NoError(t, err)
	err = topic.Consume(ctx, 0, func(*logv1.Record) error {
		_, err := topic.Set(ctx, client.TopicSettings{Partitions: new(uint32(2))})
		return err
	})
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
	_, err = topic.Read(ctx, 0)
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
	_, err = topic.Offsets(ctx)
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
}

func TestRetentionDeletesFromEachPartition(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("orders", 3, "retention.ms=1000")
	for _, name := range []string{"orders:0", "orders:2"} {
		_, err := c.log.Topic(name).Produce(t.Context(), &logv1.Record{})
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool {
		sums, err := c.log.Topic("orders").Describe(t.Context())
		return err == nil && sums.Lowest == 2
	}, testTimeout, 50*time.Millisecond)
}
