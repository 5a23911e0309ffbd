package kafka_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

const (
	logAppendTime = "message.timestamp.type=LogAppendTime"
	dayMillis     = 24 * 60 * 60 * 1000
)

// batchAt returns a batch with a record for each timestamp.
func batchAt(millis ...int64) kafkabatch.Batch {
	var records []kmsg.Record
	for i, at := range millis {
		records = append(records, kmsg.Record{Key: fmt.Append(nil, "k", i), Value: []byte("v"), TimestampDelta64: at})
	}
	return kafkabatch.New(records...)
}

// producedTime produces a batch to partition 0, and returns the log_append_time of the response.
func producedTime(conn *rawConn, topic string, b kafkabatch.Batch) int64 {
	conn.t.Helper()
	result := ask[*kmsg.ProduceResponse](conn, kafkabatch.Request(topic, b)).Topics[0].Partitions[0]
	require.Zero(conn.t, result.ErrorCode)
	return result.LogAppendTime
}

// recordTime is a timestamp as a consumer sees it.
type recordTime struct {
	millis       int64
	isAppendTime bool
}

// fetchTimes returns the timestamps of all records of partition 0.
func fetchTimes(conn *rawConn, topic string) (times []recordTime) {
	conn.t.Helper()
	p := &ask[*kmsg.FetchResponse](conn, fetchRequest(topic, 0, 0)).Topics[0].Partitions[0]
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, p, kgo.DefaultDecompressor(), nil)
	require.NoError(conn.t, got.Err)
	for _, r := range got.Records {
		times = append(times, recordTime{r.Timestamp.UnixMilli(), r.Attrs.TimestampType() == 1})
	}
	return times
}

func TestATopicsGuardsRefuseWholeBatches(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	conn := dial(t, c.broker)
	admin := topicAdmin{conn}
	now := time.Now().UnixMilli()

	c.createTopic("plain", 1)
	require.NoError(t, produceBatch(conn, "plain", batchAt(0, now+365*dayMillis)))
	require.Equal(t, "9223372036854775807", *admin.describe(kmsg.ConfigResourceTypeTopic, "plain", "message.timestamp.after.max.ms").Configs[0].Value)

	c.createTopic("bounded", 2, fmt.Sprint("message.timestamp.before.max.ms=", 3*dayMillis), fmt.Sprint("message.timestamp.after.max.ms=", dayMillis))
	require.NoError(t, produceBatch(conn, "bounded", batchAt(now-2*dayMillis, now+dayMillis/2, -1)))
	for setting, at := range map[string]int64{"before": now - 4*dayMillis, "after": now + 2*dayMillis} {
		err := produceBatch(conn, "bounded", batchAt(now, at))
		require.ErrorIs(t, err, kerr.InvalidTimestamp)
		require.ErrorContains(t, err, fmt.Sprint("record 1 has the timestamp ", at))
		require.ErrorContains(t, err, "message.timestamp."+setting+".max.ms")
	}
	require.Len(t, fetchTimes(conn, "bounded"), 3)
	results := ask[*kmsg.ProduceResponse](conn, kafkabatch.Request("bounded", batchAt(now), batchAt(now/1000))).Topics[0].Partitions
	admin.is(nil, results[0].ErrorCode)
	admin.is(kerr.InvalidTimestamp, results[1].ErrorCode)
	admin.is(nil, admin.alter("bounded", "message.timestamp.before.max.ms"))
	require.NoError(t, produceBatch(conn, "bounded", batchAt(0)))

	c.createTopic("small", 1, "max.decompressed.message.bytes=1000")
	require.NoError(t, produceBatch(conn, "small", kafkabatch.Zeros(5, 900).Compressed(kafkabatch.Gzip)))
	require.NoError(t, produceBatch(conn, "small", kafkabatch.Zeros(1, 2000)), "nothing is decompressed")
	// As Kafka encodes it, this record has 14 bytes besides its value.
	sized := func(size int) kafkabatch.Batch {
		r := kmsg.Record{Key: []byte("key"), Value: make([]byte, size-14), Headers: []kmsg.Header{{Key: "hd"}}}
		return kafkabatch.New(r).Compressed(kafkabatch.Gzip)
	}
	require.NoError(t, produceBatch(conn, "small", sized(1000)))
	err := produceBatch(conn, "small", sized(1001))
	require.ErrorContains(t, err, "record 0 has 1001 bytes")
	require.ErrorIs(t, err, kerr.InvalidRecord)
	require.ErrorContains(t, err, "max.decompressed.message.bytes")
}

func TestLogAppendTimeReplacesTheTimesOfAllWriters(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	conn := dial(t, c.broker)
	admin := topicAdmin{conn}
	c.createTopic("events", 1, "cleanup.policy=compact")
	require.EqualValues(t, -1, producedTime(conn, "events", batchAt(7)))

	admin.is(nil, admin.alter("events", logAppendTime, "message.timestamp.before.max.ms=1000", "min.compaction.lag.ms=86400000"))
	began := time.Now().UnixMilli()
	idempotent := kafkabatch.New(
		kmsg.Record{Key: []byte("a"), Value: []byte("v"), TimestampDelta64: 5},
		kmsg.Record{Key: []byte("deleted"), TimestampDelta64: began + dayMillis},
	).From(1, 0, 0)
	first := producedTime(conn, "events", idempotent)
	require.GreaterOrEqual(t, first, began)
	require.LessOrEqual(t, first, time.Now().UnixMilli())
	require.Eventually(t, func() bool { return time.Now().UnixMilli() > first }, testTimeout, time.Millisecond)
	require.Equal(t, first, producedTime(conn, "events", idempotent), "a repeated batch has the time of its first attempt")

	events := c.log.Topic("events")
	_, err := events.SetRetention(t.Context(), time.Hour) // a native change keeps the setting
	require.NoError(t, err)
	var offset uint64
	for range 2 { // the second attempt has a later time, and is a duplicate all the same
		offset, err = events.ProduceOnce(t.Context(), "id", &logv1.Record{Key: []byte("b"), Value: []byte("v"), Timestamp: 9})
		require.NoError(t, err)
		require.EqualValues(t, 3, offset)
	}
	native, err := events.Read(t.Context(), offset)
	require.NoError(t, err)
	second := time.Unix(0, native.GetTimestamp()).UnixMilli()
	require.Greater(t, second, first)

	admin.is(nil, admin.alter("events", "message.timestamp.type=CreateTime", "message.timestamp.before.max.ms"))
	require.EqualValues(t, -1, producedTime(conn, "events", batchAt(8)))
	require.Equal(t, []recordTime{{7, false}, {first, true}, {first, true}, {second, true}, {8, false}}, fetchTimes(conn, "events"))
	require.Equal(t, [3]int64{0, 1, first}, fetchOffsetAt(conn, 7, "events", began))
	require.Equal(t, [3]int64{0, 3, second}, fetchOffsetAt(conn, 7, "events", first+1))
	require.Equal(t, [3]int64{0, 3, second}, fetchOffsetAt(conn, 7, "events", -3))
}

// An erasure recognizes the copies of a record by its timestamp.
func TestCopiesOfAJobKeepItsAppendTime(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	conn := dial(t, c.broker)
	admin := topicAdmin{conn}
	ctx := t.Context()
	c.createTopic("jobs", 1, logAppendTime)
	appended := producedTime(conn, "jobs", batchAt(5))
	queue := c.log.Topic("jobs").Queue("q")
	got, err := queue.Receive(ctx, client.ReceiveOptions{Wait: testTimeout})
	require.NoError(t, err)
	admin.is(nil, admin.alter("jobs.dead", logAppendTime))
	_, err = queue.GiveUp(ctx, "broken", got[0].GetReceipt())
	require.NoError(t, err)
	letter, err := c.log.Topic("jobs.dead").Read(ctx, 0)
	require.NoError(t, err)
	require.Equal(t, got[0].GetRecord().GetTimestamp(), letter.GetTimestamp())

	redriven := &logv1.Record{Value: letter.GetValue(), Timestamp: letter.GetTimestamp(), Headers: []*logv1.Header{{Key: "logd-only-queue", Value: []byte("jobs/q")}}}
	_, err = c.log.Topic("jobs").Produce(ctx, redriven)
	require.NoError(t, err)
	require.Equal(t, []recordTime{{appended, true}, {appended, false}}, fetchTimes(conn, "jobs"))
}

func TestANodeWarnsOfMoreInSyncReplicasThanAMajority(t *testing.T) {
	t.Parallel()
	lines := new(lockedBuffer)
	c := start(t, oneNode, func(o *devcluster.Options) { o.Logger = hclog.New(&hclog.LoggerOptions{Output: lines}) })
	c.createTopic("modest", 1, "min.insync.replicas=1")
	require.NotContains(t, lines.String(), "min_insync_replicas")
	c.createTopic("orders", 1, "min.insync.replicas=2")
	require.Contains(t, lines.String(), "topic=orders min_insync_replicas=2 majority=1")
}

func TestAProxyGivesNewTopicsItsDefaultPartitions(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	shown := func(a topicAdmin) string {
		return *a.describe(kmsg.ConfigResourceTypeBroker, "1", "num.partitions").Configs[0].Value
	}
	require.Equal(t, "1", shown(topicAdmin{dial(t, c.broker)}))
	a := topicAdmin{dial(t, c.addProxy(func(p *config.Proxy) { p.Kafka.DefaultPartitions = 3 }).broker)}
	require.Equal(t, "3", shown(a))
	a.is(nil, a.findOrCreate("implicit"))
	a.is(nil, a.findOrCreate("implicit.dead"))
	a.is(nil, a.create("unspecified", -1))
	a.is(nil, a.create("given", 1))
	for topic, want := range map[string]int{"implicit": 3, "implicit.dead": 1, "unspecified": 3, "given": 1} {
		require.Len(t, a.find(topic).Partitions, want, topic)
	}
}

func TestKafkasClientsCannotCreateItsInternalTopics(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, withRules(t, "p, monitor, *, consume"))
	a := topicAdmin{dial(t, c.broker)}
	for _, topic := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state"} {
		a.is(kerr.UnknownTopicOrPartition, a.findOrCreate(topic))
		a.is(kerr.PolicyViolation, a.create(topic, 50, "cleanup.policy=compact"))
	}
	require.Equal(t, []string{"default"}, a.list())
	for _, principal := range []string{"", "monitor"} {
		s := c.addProxy(func(p *config.Proxy) { p.Principal = principal })
		a.is(kerr.UnknownTopicOrPartition, topicAdmin{dial(t, s.broker)}.findOrCreate("__consumer_offsets"))
		s.awaitLine(t, "logd keeps the groups' offsets in cursors")
	}

	_, err := c.log.Topic("__consumer_offsets").Produce(t.Context(), &logv1.Record{Value: []byte("from an earlier version")})
	require.NoError(t, err)
	a.is(nil, a.findOrCreate("__consumer_offsets"))
	a.is(kerr.TopicAlreadyExists, a.create("__consumer_offsets", 1))
	require.NoError(t, produceBatch(a.rawConn, "__consumer_offsets", kafkabatch.Of("v")))
	require.Equal(t, []int{2}, fetchCounts(a.rawConn, fetchRequest("__consumer_offsets", 0, 0)))
}
