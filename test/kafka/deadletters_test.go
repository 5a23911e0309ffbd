package kafka_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// buryJob makes a dead letter in a partition. Its value is the partition's number.
func (c *cluster) buryJob(topic string, partition int) {
	c.t.Helper()
	ctx := c.t.Context()
	one := c.log.Topic(fmt.Sprint(topic, ":", partition))
	_, err := one.Produce(ctx, &logv1.Record{Value: fmt.Append(nil, partition)})
	require.NoError(c.t, err)
	got, err := one.Queue("ship").Receive(ctx, client.ReceiveOptions{Wait: testTimeout})
	require.NoError(c.t, err)
	_, err = one.Queue("ship").GiveUp(ctx, "broken", got[0].GetReceipt())
	require.NoError(c.t, err)
}

// requireLetters polls one dead letter for each of the partitions, and commits them.
func requireLetters(t *testing.T, consumer *kgo.Client, partitions ...int32) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var got []int32
	for len(got) < len(partitions) {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err(), "after the partitions %v", got)
		for _, r := range fetches.Records() {
			require.Equal(t, fmt.Sprint(r.Partition), string(r.Value))
			got = append(got, r.Partition)
		}
	}
	require.ElementsMatch(t, partitions, got)
	require.NoError(t, consumer.CommitUncommittedOffsets(ctx))
}

func TestAGroupGetsTheDeadLettersOfEveryPartition(t *testing.T) {
	t.Parallel()
	for protocol, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			c := start(t, oneNode)
			admin := topicAdmin{dial(t, c.broker)}
			c.createTopic("orders", 3)
			_, err := c.log.Topic("orders").Queue("ship").Ensure(t.Context(), new(logv1.QueueSettings))
			require.NoError(t, err)
			c.buryJob("orders", 0)
			c.buryJob("orders", 2)
			consumer := newClient(t, c.broker, append(opts, kgo.ConsumerGroup("audit"), kgo.ConsumeTopics("orders.dead"), kgo.DisableAutoCommit(),
				kgo.MetadataMinAge(10*time.Millisecond), kgo.MetadataMaxAge(100*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond))...)
			requireLetters(t, consumer, 0, 2)

			admin.is(nil, admin.grow("orders", 5))
			require.Len(t, admin.find("orders.dead").Partitions, 5)
			c.buryJob("orders", 1)
			c.buryJob("orders", 4)
			requireLetters(t, consumer, 1, 4)
			offsets := newCommitter(t, c.broker, "audit", "orders.dead")
			require.Equal(t, "4=1", offsets.fetch(4)[0][:3])
			require.Len(t, offsets.fetch(), 4)
		})
	}
}

func TestAPartitionWithoutAQueueHasNoDeadLetters(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	admin := topicAdmin{dial(t, c.broker)}
	c.createTopic("orders", 4)
	c.buryJob("orders", 2)
	admin.is(kerr.UnknownTopicOrPartition, admin.trim("orders.dead", 1, -1).ErrorCode)

	require.Len(t, admin.find("orders.dead").Partitions, 3)
	require.Equal(t, []int{0, 0, 1}, fetchCounts(admin.rawConn, fetchRequest("orders.dead", 0, 0, 1, 2)))
	offsets := newCommitter(t, c.broker, "audit", "orders.dead")
	offsets.are(nil, offsets.commit(0, "", 0, 1, 2))
	offsets.are(kerr.UnknownTopicOrPartition, offsets.commit(0, "", 3))

	c.buryJob("orders", 1)
	require.Equal(t, []string{"1=0"}, offsets.fetch(1))
	require.Equal(t, []int{0, 1, 1}, fetchCounts(admin.rawConn, fetchRequest("orders.dead", 0, 0, 1, 2)))
}
