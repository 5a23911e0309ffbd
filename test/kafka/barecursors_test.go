package kafka_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// KF10, D8
func TestABareCursorAndAScanReadThroughAGrowthAndAFailover(t *testing.T) {
	t.Parallel()
	c := start(t)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c.createTopic("orders", 2)
	topic := c.log.Topic("orders")
	want := c.produceJobs("a", 2, 20)
	var read, scanned []string
	var done string
	readUpTo := func(count int) {
		for len(read) < count {
			res, err := topic.Cursor("audit").Next(ctx, done, testTimeout)
			require.NoError(t, err)
			read = append(read, string(res.GetRecord().GetValue()))
			done = res.Done
		}
	}
	require.NoError(t, topic.Scan(ctx, client.Range{}, func(r *logv1.Record) error {
		scanned = append(scanned, string(r.Value))
		if len(scanned) == 1 {
			readUpTo(18) // the cursor is in its second partition
			_, err := topic.Set(ctx, client.TopicSettings{Partitions: new(uint32(4))})
			require.NoError(t, err)
			c.killLeader()
			_, err = c.log.Topic("orders:3").Produce(ctx, &logv1.Record{Value: []byte("new")})
			require.NoError(t, err)
		}
		return nil
	}))
	require.ElementsMatch(t, want, scanned, "a scan ends where the topic ended when it began, as with one partition")
	want = append(want, "new")
	readUpTo(len(want))
	require.ElementsMatch(t, want, read)
}

// A client that knows nothing of partitions compares an error's topic with its own.
func TestARefusedTokenNamesTheBareTopic(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	c.createTopic("orders", 2)
	c.produceJobs("a", 2, 1)
	cursor := c.log.Topic("orders").Cursor("c")
	res, err := c.log.Topic("orders:1").Cursor("c").Next(ctx, "", 0)
	require.NoError(t, err)
	require.NoError(t, cursor.Commit(ctx, res.Done))
	_, repeated := c.log.ProduceDone(ctx, "", res.Done, c.log.Topic("out").Part(&logv1.Record{}))
	_, err = cursor.RewindTo(ctx, client.Bound{})
	require.NoError(t, err)
	_, moved := cursor.Next(ctx, res.Done, 0)
	for want, err := range map[error]error{apierr.AlreadyDone{Topic: "orders:1", Name: "c"}: repeated, apierr.CursorMoved{Topic: "orders:1", Cursor: "c"}: moved} {
		info, _ := apierr.From(err)
		require.Equal(t, map[string]string{"topic": "orders", "partition": "1", "name": "c"}, info.Metadata)
		require.Equal(t, want, info.Err())
	}
	err = c.log.Topic("orders:0").Cursor("c").Each(ctx, func(*logv1.ConsumeResponse) error { return repeated })
	require.ErrorIs(t, err, repeated, "the error of another partition is a failure")
}

func TestEachBatchOfPartitionsEndsWithItsClient(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c.createTopic("orders", 2)
	c.produceJobs("a", 1, 1)
	conn, err := client.Dial(c.Proxy(), nil)
	require.NoError(t, err)
	require.Error(t, conn.Topic("orders").Cursor("c").EachBatch(ctx, 1, func(client.Batch) error { return conn.Close() }))
	require.NoError(t, ctx.Err())
}
