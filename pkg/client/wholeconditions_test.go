package client_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestConditionsOnWholeTopics(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	c, err := client.Dial(cluster.Proxy(), nil)
	require.NoError(t, err)
	defer c.Close()
	for name, test := range map[string]func(*testing.T, *client.Client){
		"a history grows":              testHistoryGrows,
		"no update is lost":            testNoUpdateIsLost,
		"a conflict names a partition": testConflictNamesThePartition,
		"a doubtful key is refused":    testDoubtfulKeyIsRefused,
		"an ended job frees its key":   testEndedJobFreesItsKey,
		"all queues must end the job":  testAllQueuesMustEndTheJob,
	} {
		t.Run(name, func(t *testing.T) { test(t, c) })
	}
}

func topicWithKeys(t *testing.T, c *client.Client, name string, mode logv1.KeyMode, partitions uint32) *client.Topic {
	topic := c.Topic(name)
	_, err := topic.Ensure(t.Context(), client.TopicSettings{Keys: &mode, Partitions: &partitions})
	require.NoError(t, err)
	return topic
}

// Writers append the next number of a sequence while the topic grows, each to another partition.
func testHistoryGrows(t *testing.T, c *client.Client) {
	topic := topicWithKeys(t, c, "events", client.KeysHistory, 1)
	load := func() (count int, newest *logv1.KeyResult) {
		for found, err := range topic.Key("k").FindHistory(t.Context(), client.HistoryOptions{PageSize: 2}) {
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(count), string(found.GetRecord().GetValue()))
			count++
			newest = found
		}
		return count, newest
	}
	for step := range 9 {
		count, newest := load()
		require.Equal(t, step, count)
		if step == 3 {
			_, err := topic.Set(t.Context(), client.TopicSettings{Partitions: new(uint32(3))})
			require.NoError(t, err)
		}
		event := &logv1.Record{Value: []byte(strconv.Itoa(count))}
		writer := topic
		if step > 3 {
			writer = c.Topic(fmt.Sprint("events:", step%3))
		}
		_, err := writer.Key("k").IfFound(newest).Append(t.Context(), "", event)
		require.NoError(t, err)
		_, err = topic.Key("k").IfFound(newest).Append(t.Context(), "", event)
		require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err))
	}
}

// increment adds 1 to the key "n". It reads by the topic's name, and writes by the name of to.
func increment(ctx context.Context, whole, to *client.Topic) error {
	for {
		found, err := whole.Key("n").Find(ctx)
		if err != nil && apierr.ReasonOf(err) != apierr.ReasonKeyNotFound {
			return err
		}
		n, _ := strconv.Atoi(string(found.GetRecord().GetValue()))
		_, err = to.Key("n").IfFound(found).Append(ctx, "", &logv1.Record{Value: []byte(strconv.Itoa(n + 1))})
		if apierr.ReasonOf(err) != apierr.ReasonConflict {
			return err
		}
	}
}

func testNoUpdateIsLost(t *testing.T, c *client.Client) {
	const writers, each = 4, 10
	topic := topicWithKeys(t, c, "counters", logv1.KeyMode_KEY_MODE_NEWEST, 1)
	require.NoError(t, increment(t.Context(), topic, topic))
	var group errgroup.Group
	for w := range writers {
		group.Go(func() error {
			to := topic
			for i := range each {
				if i == each/2 {
					if _, err := topic.Set(t.Context(), client.TopicSettings{Partitions: new(uint32(writers))}); err != nil {
						return err
					}
					to = c.Topic(fmt.Sprint("counters:", w))
				}
				if err := increment(t.Context(), topic, to); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(t, group.Wait())
	got, err := topic.Key("n").Get(t.Context())
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(1+writers*each), string(got.GetValue()))
}

func testConflictNamesThePartition(t *testing.T, c *client.Client) {
	ctx := t.Context()
	key := topicWithKeys(t, c, "stock", logv1.KeyMode_KEY_MODE_NEWEST, 3).Key("tea")
	for partition := range uint32(3) {
		_, err := c.Topic(fmt.Sprint("stock:", partition)).Key("tea").IfAbsent().Append(ctx, "", &logv1.Record{})
		require.NoError(t, err, "a partition's name sees only that partition")
		found, err := key.Find(ctx)
		require.NoError(t, err)
		_, err = key.IfAbsent().Append(ctx, "", &logv1.Record{})
		info, _ := apierr.From(err)
		conflict, _ := errors.AsType[apierr.KeyConflict](info.Err())
		require.Equal(t, apierr.KeyConflict{Topic: "stock", TopicID: found.GetPartitionId(), Key: "tea", Exists: true, HasPartition: true, Partition: partition}, conflict)
	}
	_, err := key.IfExists().Delete(ctx, "")
	require.NoError(t, err)
	_, err = key.IfExists().Delete(ctx, "")
	require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err), "%v", err)

	part := key.Part(&logv1.Record{})
	part.Condition = &logv1.KeyCondition{Expected: &logv1.KeyCondition_Offset{}, PartitionId: 1}
	_, err = c.AppendKeys(ctx, "", part)
	require.ErrorContains(t, err, "partition_offset", "an older proxy would drop the id beside a plain offset")
}

func testDoubtfulKeyIsRefused(t *testing.T, c *client.Client) {
	ctx := t.Context()
	key := topicWithKeys(t, c, "trimmed", logv1.KeyMode_KEY_MODE_NEWEST, 2).Key("k")
	for _, name := range []string{"trimmed:0", "trimmed:1"} {
		_, err := c.Topic(name).Key("k").Append(ctx, "", &logv1.Record{})
		require.NoError(t, err)
	}
	_, err := c.Topic("trimmed:1").Trim(ctx, 1)
	require.NoError(t, err)
	_, err = key.IfExists().Append(ctx, "", &logv1.Record{})
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
	require.ErrorContains(t, err, "may be outdated")

	topic := c.Topic("trimmed")
	for _, sound := range []string{"a", "z"} {
		_, err := topic.Key(sound).Append(ctx, "", &logv1.Record{Value: []byte(sound)})
		require.NoError(t, err)
	}
	first, more, err := topic.Keys("absent", "a", "k", "z").Snapshot(ctx)
	require.NoError(t, err)
	require.True(t, more)
	require.Len(t, first, 2)
	all, err := topic.Keys("a", "k", "z").Get(ctx)
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
	var doubtful *client.DoubtfulKeysError
	require.ErrorAs(t, err, &doubtful)
	require.Equal(t, []string{"k"}, doubtful.Keys)
	require.Equal(t, "a,,z", fmt.Sprintf("%s,%s,%s", all[0].GetValue(), all[1].GetValue(), all[2].GetValue()))
}

// addUnique adds the job of a key from several producers at once, and returns how many have succeeded.
func addUnique(t *testing.T, topic *client.Topic, key string) int {
	var added atomic.Int32
	var group errgroup.Group
	for range 4 {
		group.Go(func() error {
			_, err := topic.Add(t.Context(), client.NewJob{Record: &logv1.Record{Key: []byte(key)}, Unique: true})
			if err == nil {
				added.Add(1)
			} else if apierr.ReasonOf(err) != apierr.ReasonConflict {
				return err
			}
			return nil
		})
	}
	require.NoError(t, group.Wait())
	return int(added.Load())
}

func receiveOnly(t *testing.T, queue *client.Queue) string {
	got, err := queue.Receive(t.Context(), client.ReceiveOptions{Max: 9})
	require.NoError(t, err)
	require.Len(t, got, 1)
	return got[0].GetReceipt()
}

func testEndedJobFreesItsKey(t *testing.T, c *client.Client) {
	for _, partitions := range []uint32{1, 3} {
		ctx := t.Context()
		name := fmt.Sprint("unique", partitions)
		topic := topicWithKeys(t, c, name, logv1.KeyMode_KEY_MODE_HISTORY, partitions)
		queue := topic.Queue("q")
		_, err := queue.Ensure(ctx, &logv1.QueueSettings{Unique: new(true)})
		require.NoError(t, err)
		require.Equal(t, 1, addUnique(t, topic, "k"))

		receipt := receiveOnly(t, queue)
		require.Zero(t, addUnique(t, topic, "k"), "the job runs")
		_, err = queue.Ack(ctx, receipt)
		require.NoError(t, err)
		require.Equal(t, 1, addUnique(t, topic, "k"), "the job is finished")

		_, err = queue.GiveUp(ctx, "bad", receiveOnly(t, queue))
		require.NoError(t, err)
		sent, err := queue.RedriveDead(ctx, client.RedriveOptions{})
		require.NoError(t, err)
		require.Equal(t, uint64(1), sent.Total())
		require.Zero(t, addUnique(t, topic, "k"), "the redriven job has its key again")
		_, err = queue.GiveUp(ctx, "bad", receiveOnly(t, queue))
		require.NoError(t, err)
		require.Equal(t, 1, addUnique(t, topic, "k"), "the job is dead")

		found, err := topic.Key("k").Find(ctx)
		require.NoError(t, err)
		_, err = c.Topic(fmt.Sprint(name, ":", found.GetPartition())).Queue("q").Cancel(ctx, found.GetRecord().GetOffset())
		require.NoError(t, err)
		require.Equal(t, 1, addUnique(t, topic, "k"), "the job is cancelled")
	}
}

func testAllQueuesMustEndTheJob(t *testing.T, c *client.Client) {
	ctx := t.Context()
	topic := topicWithKeys(t, c, "twoqueues", logv1.KeyMode_KEY_MODE_HISTORY, 1)
	first, second := topic.Queue("first"), topic.Queue("second")
	require.Equal(t, 1, addUnique(t, topic, "k"))
	_, err := first.Ack(ctx, receiveOnly(t, first))
	require.NoError(t, err)
	require.Zero(t, addUnique(t, topic, "k"), "no queue is unique")

	receipt := receiveOnly(t, second)
	_, err = first.Set(ctx, &logv1.QueueSettings{Unique: new(true)})
	require.NoError(t, err)
	require.Zero(t, addUnique(t, topic, "k"), "the other queue runs the job")
	_, err = second.Ack(ctx, receipt)
	require.NoError(t, err)
	require.Equal(t, 1, addUnique(t, topic, "k"))
}
