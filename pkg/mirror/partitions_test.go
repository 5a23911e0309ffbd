package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func (s *site) grow(topic string, partitions uint32) {
	must(logv1.NewTopicsClient(s.Conn()).SetTopic(s.t.Context(), &logv1.SetTopicRequest{Topic: topic, Partitions: &partitions}))
}

func TestAMirrorFollowsATopicThatGrows(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	stop, _ := background(t, newMirror(a, b, "orders").Follow)
	awaitEqual(a, b, "orders")
	a.grow("orders", 3)
	a.produce("orders:2", 3)
	a.produce("orders:0", 1)
	giveUpNext(t, a.Topic("orders:2").Queue("q"))
	must(logv1.NewTopicsClient(a.Conn()).SetTopic(ctx, &logv1.SetTopicRequest{Topic: "orders", RetainSeconds: new(uint64(3600))}))
	awaitEqual(a, b, "orders:0", "orders:2", "orders:2.dead")
	require.NoError(t, stop())

	_, err := b.Topic("orders:1").Produce(ctx, sample(0))
	require.ErrorContains(t, err, "mirror")
	require.Empty(t, must(newMirror(a, b).Promote(ctx, "", false)).Problems)
	b.produce("orders:1", 1)
	rows := must(logv1.NewTopicsClient(b.Conn()).ListTopics(ctx, &logv1.ListTopicsRequest{Prefix: "orders", EachPartition: true})).GetTopics()
	rows = slices.DeleteFunc(rows, func(row *logv1.Topic) bool { return strings.HasSuffix(row.GetName(), record.DeadSuffix) })
	require.Len(t, rows, 3)
	for _, row := range rows {
		require.EqualValues(t, 3600, row.GetRetainSeconds())
	}

	require.Empty(t, mirrorOnce(b, a).Problems)
	require.NoError(t, checkEqual(b, a, "orders:0", "orders:1", "orders:2"))
}

func TestARecreatedTopicAddsNoPartitionToItsOldCopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	mirrorOnce(a, b)
	topics := logv1.NewTopicsClient(a.Conn())
	must(topics.DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "orders"}))
	must(topics.CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: "orders", Partitions: 2, RetainSeconds: 3600}))
	a.produce("orders:1", 1)
	require.Equal(t, Recreated, topicOf(mirrorOnce(a, b), "orders:1").State)
	require.Zero(t, apiconf.FromNode(b.copyOf("orders")))

	must(logv1.NewTopicsClient(b.Conn()).DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "orders"}))
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "orders:1"))
}

func TestQueuesOfPartitionsAndWithAnyNameAreCopiedExactly(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	a.grow("orders", 2)
	for topic, queue := range map[string]string{"in": "_q", "orders:1": "q"} {
		a.produce(topic, 1)
		a.output(must(a.Topic(topic).Queue(queue).Receive(ctx, client.ReceiveOptions{Max: 1}))[0].GetReceipt())
	}
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "in", "out"))
	require.Len(t, must(newMirror(a, b).inspect(ctx, "")).queues, 2)
	require.Empty(t, mayRepeat(a, b))
}

func TestACopyThatCannotGrowYetFollowsItsSettings(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), newSite(t), newSite(t, func(n *config.Node) { n.Topics.Max = 2 })
	b.produce("other", 1)
	a.produce("orders", 1)
	mirrorOnce(a, b, "orders")
	a.grow("orders", 2)
	must(logv1.NewTopicsClient(a.Conn()).SetTopic(ctx, &logv1.SetTopicRequest{Topic: "orders", RetainSeconds: new(uint64(3600))}))
	a.produce("orders:1", 1)
	a.produce("orders:0", 1)
	status := mirrorOnce(a, b)
	require.Equal(t, Refused, topicOf(status, "orders:1").State)
	require.Equal(t, Waiting, topicOf(status, "orders").State)
	require.Equal(t, record.TopicConfig{RetainAge: time.Hour}, apiconf.FromNode(b.copyOf("orders")))

	must(logv1.NewTopicsClient(b.Conn()).DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "other"}))
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.Equal(t, a.order("orders"), b.order("orders"))
}

// kafkaClient returns a client that sends all its records as one batch, at Flush.
func (s *site) kafkaClient() *kgo.Client {
	cl := must(kgo.NewClient(kgo.SeedBrokers(s.cluster.Kafka()...), kgo.ManualFlushing(), kgo.ProducerBatchMaxBytes(record.MaxKafkaBatch)))
	s.t.Cleanup(cl.Close)
	return cl
}

func (s *site) alterKafka(topic, name, value string) {
	s.t.Helper()
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
	require.Zero(s.t, must(req.RequestWith(s.t.Context(), s.kafkaClient())).Resources[0].ErrorCode)
}

func TestAMirrorCopiesALargeKafkaBatchAndItsSettings(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("users", 1)
	a.alterKafka("users", "cleanup.policy", "compact")
	a.alterKafka("users", "min.compaction.lag.ms", "3600000")
	cl := a.kafkaClient()
	var sent kgo.FirstErrPromise
	for i := range 150 {
		cl.Produce(ctx, &kgo.Record{Topic: "users", Key: fmt.Append(nil, i), Value: make([]byte, 100<<10)}, sent.Promise())
	}
	cl.Produce(ctx, &kgo.Record{Topic: "users", Key: []byte("gone"), Headers: []kgo.RecordHeader{{Key: "op"}}}, sent.Promise())
	require.NoError(t, cl.Flush(ctx))
	require.NoError(t, sent.Err())
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "users"))

	// A pair without any native effect travels too, and a setting of the copy overrides only its own pair.
	must(logv1.NewTopicsClient(b.Conn()).SetTopic(ctx, &logv1.SetTopicRequest{Topic: "users", CompactionLagSeconds: new(uint64(7200))}))
	a.alterKafka("users", "segment.ms", "60000")
	mirrorOnce(a, b)
	require.Equal(t, "cleanup.policy=compact\nsegment.ms=60000\n", b.copyOf("users").GetKafkaSettings())
}
