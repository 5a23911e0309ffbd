package kafka_test

import (
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// K4
func TestATrimMakesKeysDoubtfulOnlyIfPartitionsMayShareThem(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	fnv1a := func(key []byte) uint32 {
		hash := fnv.New32a()
		_, _ = hash.Write(key) // it never fails
		return hash.Sum32()
	}
	librdkafka := func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }
	for name, hasher := range map[string]kgo.PartitionerHasher{"java": nil, "librdkafka": librdkafka, "sarama": kgo.SaramaCompatHasher(fnv1a)} {
		c.createTopic(name, 3, "cleanup.policy=compact,delete")
		producer := newClient(t, c.Kafka()[0], kgo.RecordPartitioner(kgo.StickyKeyPartitioner(hasher)))
		var keys []string
		var sent []*kgo.Record
		for i := range 30 {
			keys = append(keys, fmt.Sprint("key-", i))
			sent = append(sent, &kgo.Record{Topic: name, Key: []byte(keys[i]), Value: []byte(keys[i])})
		}
		require.NoError(t, producer.ProduceSync(ctx, sent...).FirstErr())
		deletion := &kgo.Record{Topic: name, Key: sent[0].Key}
		require.NoError(t, producer.ProduceSync(ctx, deletion).FirstErr())
		trimmed := c.log.Topic(fmt.Sprint(name, ":", deletion.Partition))
		_, err := trimmed.Trim(ctx, uint64(deletion.Offset+1))
		require.NoError(t, err)

		results, _, err := c.log.Topic(name).Keys(keys...).Find(ctx)
		require.NoError(t, err)
		var kept string
		for i, r := range sent {
			if r.Partition == deletion.Partition {
				require.Nil(t, results[i].Record)
				continue
			}
			kept = keys[i]
			require.Equal(t, r.Value, results[i].Record.Value)
			require.EqualValues(t, r.Partition, *results[i].Partition)
		}

		offset, err := trimmed.Key(kept).Delete(ctx, "")
		require.NoError(t, err)
		_, err = c.log.Topic(name).Key(kept).Get(ctx)
		require.Equal(t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err))
		_, err = trimmed.Trim(ctx, offset+1)
		require.NoError(t, err)
		_, err = c.log.Topic(name).Key(kept).Get(ctx)
		require.Equal(t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err), "the trim has appended the tombstone again")

		offset, err = trimmed.Key(kept).Append(ctx, "", &logv1.Record{Value: []byte("newer")})
		require.NoError(t, err)
		_, err = trimmed.Trim(ctx, offset+1)
		require.NoError(t, err)
		_, err = c.log.Topic(name).Key(kept).Get(ctx)
		require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err))
		require.ErrorContains(t, err, "may be outdated")
	}
}

// KF10
func TestAScanForAKeyContinuesAcrossPartitions(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	_, err := c.log.Topic("plain").CreateWith(ctx, client.TopicSettings{Partitions: new(uint32(3))})
	require.NoError(t, err)
	produce := func(partition int, r *logv1.Record) {
		_, err := c.log.Topic(fmt.Sprint("plain:", partition)).Produce(ctx, r)
		require.NoError(t, err)
	}
	for _, partition := range []int{0, 2, 1} {
		produce(partition, &logv1.Record{Key: []byte("k")})
	}
	for i := range 60 {
		produce(i%3, &logv1.Record{Value: make([]byte, 300<<10)})
	}
	first, err := logv1.NewKeysClient(c.log.Conn()).Get(ctx, &logv1.GetKeyRequest{Topic: "plain", Key: []byte("k")})
	require.NoError(t, err)
	require.NotZero(t, first.ScanBefore)
	found, err := c.log.Topic("plain").Key("k").Find(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 1, found.GetPartition())

	// A trim from before the topic has keys counts too (K4).
	_, err = c.log.Topic("plain:1").Trim(ctx, 1)
	require.NoError(t, err)
	_, err = c.log.Topic("plain").Set(ctx, client.TopicSettings{Keys: new(client.KeysNewest)})
	require.NoError(t, err)
	_, err = c.log.Topic("plain").Key("k").Get(ctx)
	require.ErrorContains(t, err, "may be outdated")
}

// KF10
func TestADeletionReachesEachPartitionThatHasTheKeyOnce(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	const count, holders = 100, 70 // more than a batch has parts
	c.createTopic("users", count, "cleanup.policy=compact")
	whole := c.log.Topic("users").Key("ann")
	in := func(n int) client.Key { // 0 is the key's own partition
		return c.log.Topic(fmt.Sprint("users:", (record.PartitionOfKey([]byte("ann"), count)+n)%count)).Key("ann")
	}
	write := func(id string, parts ...*logv1.KeyRecords) {
		_, err := c.log.AppendKeys(ctx, id, parts...)
		require.NoError(t, err)
	}
	requireValue := func(want string) {
		r, err := whole.Get(ctx)
		require.NoError(t, err)
		require.Equal(t, want, string(r.Value))
	}
	for n := range holders {
		write("", in(n+1).Part(&logv1.Record{Value: []byte("old")}))
	}
	_, err := c.log.AppendKeys(ctx, "", whole.DeletePart(), c.log.Topic("users:0").Key("bob").IfExists().DeletePart())
	require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err))
	requireValue("old")

	write("deletion", whole.DeletePart())
	for n := range count {
		_, err := in(n).Get(ctx)
		require.Equal(t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err))
	}
	sum, err := c.log.Topic("users").Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 2*holders+1, sum.Next)

	write("", in(1).Part(&logv1.Record{Value: []byte("after the deletion")}))
	write("deletion", whole.DeletePart())
	requireValue("after the deletion")
	write("", whole.DeletePart(), whole.Part(&logv1.Record{Value: []byte("in its batch")}))
	requireValue("in its batch")

	long := strings.Repeat("k", 128<<10)
	write("", c.log.Topic("users:0").Key(long).Part(&logv1.Record{}), c.log.Topic("users:1").Key(long).Part(&logv1.Record{}))
	_, err = c.log.Topic("users").Key(long).Delete(ctx, "")
	require.ErrorContains(t, err, "name each partition")
}
