package server_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// kafkaAppender sends the batches of Kafka's clients as a proxy does.
type kafkaAppender struct {
	t        *testing.T
	stream   appendClient
	sequence uint64
}

// appendKafka creates the topic orders, and opens a stream.
func (r *topicRig) appendKafka(t *testing.T, c record.TopicConfig) *kafkaAppender {
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", c, 0))
	return &kafkaAppender{t: t, stream: call(r.proxy().AppendKafka(r.ctx)).ok(t)}
}

// send returns for each group its offset as an int, or else Kafka's code.
func (a *kafkaAppender) send(parts ...*nodev1.Part) (all []any) {
	a.t.Helper()
	resp := sendParts(a.t, a.stream, a.sequence, parts...).ok(a.t)
	a.sequence += uint64(resp.Count)
	for i, p := range resp.Parts {
		st := status.New(codes.Unknown, "").Proto()
		require.NoError(a.t, proto.Unmarshal(p.Error, st))
		switch {
		case parts[i].Joined:
		case len(p.Error) == 0:
			all = append(all, int(p.Offset))
		default:
			all = append(all, kafkaerr.Produce.CodeOf(status.ErrorProto(st)))
		}
	}
	return all
}

func (a *kafkaAppender) part(topic string, sequence int32, records ...*logv1.Record) *nodev1.Part {
	p := &nodev1.Part{Topic: topic, Count: uint32(len(records)), Kafka: &nodev1.KafkaBatch{ProducerId: 7, Epoch: 1, Sequence: sequence}}
	for _, rec := range records {
		p.Records = record.AppendToBatch(p.Records, call(proto.Marshal(rec)).ok(a.t))
	}
	return p
}

// large returns a group of parts with just under 512 KiB each.
func (a *kafkaAppender) large(sequence int32, parts int) []*nodev1.Part {
	first := a.part("orders:0", sequence, &logv1.Record{Value: make([]byte, record.KafkaPartBytes-record.Overhead-4)})
	group := slices.Repeat([]*nodev1.Part{{Topic: first.Topic, Count: 1, Records: first.Records, Joined: true}}, parts)
	group[0] = first
	return group
}

func (r *topicRig) orderAt(offset uint64) *logv1.Record {
	return call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Offset: offset})).ok(r.t).Record
}

// KF3.
func TestEachKafkaBatchGetsItsOwnResultAlsoWhenResent(t *testing.T) {
	r := startTopics(t, onlyOrders)
	a := r.appendKafka(t, record.TopicConfig{Partitions: 2})
	rec := &logv1.Record{Value: []byte("v")}
	old := a.part("orders:0", 3, rec)
	old.Kafka.Epoch = 0
	for range 2 {
		a.sequence = 0
		require.Equal(t, []any{
			0, 2, 2, 0, kerr.OutOfOrderSequenceNumber, kerr.InvalidProducerEpoch, kerr.InvalidRecord,
			kerr.UnknownTopicOrPartition, kerr.UnknownTopicOrPartition, kerr.TopicAuthorizationFailed,
		}, a.send(
			a.part("orders:0", 0, rec, rec), a.part("orders:0", 2, rec), a.part("orders:0", 2, rec), a.part("orders:1", 0, rec),
			a.part("orders:0", 4, rec), old, a.part("orders:0", -1, rec),
			a.part("orders:2", 0, rec), a.part("orders2:0", 0, rec), a.part("audit:0", 0, rec),
		))
	}
	require.EqualValues(t, 4, r.real.Stats().Next)
}

func TestKafkaGroupsShareNoBatchWithOthers(t *testing.T) {
	r := startTopics(t, onlyOrders)
	a := r.appendKafka(t, record.TopicConfig{})
	for _, stream := range []appendClient{a.stream, call(r.proxy().Append(r.ctx)).ok(t)} {
		require.IsType(t, apierr.Invalid{}, sendParts(t, stream, 0, a.part("orders:0", 0, nil), partOf("orders", "v")).refusal(t))
	}
	require.Empty(t, r.all("orders"))
}

// KF1.
func TestAKafkaBatchMayHave16MiB(t *testing.T) {
	r := startReplicaRig(t, onlyOrders, func(c *replica.Config) { c.Reserve = 128 << 20 })
	a := r.appendKafka(t, record.TopicConfig{})
	require.Equal(t, []any{kerr.MessageTooLarge}, a.send(a.large(0, 33)...))
	require.Equal(t, []any{0}, a.send(a.large(0, 32)...))
	require.Equal(t, []any{32}, a.send(a.part("orders:0", 32, nil)))

	plain := a.large(0, 9)
	plain[0].Kafka = nil
	require.Equal(t, codes.InvalidArgument, status.Code(sendParts(t, r.append(), 0, plain...).err), "other batches keep their limit")
}

func TestAppendTakesKafkaBatchesToo(t *testing.T) {
	r := startReplicaRig(t, onlyOrders, func(c *replica.Config) { c.Reserve = 128 << 20 })
	a := r.appendKafka(t, record.TopicConfig{})
	a.stream = r.append()
	require.Equal(t, []any{0}, a.send(a.large(0, 32)...))
}

func TestASmallReserveLowersTheLimitOfKafkaBatches(t *testing.T) {
	r := startReplicaRig(t, onlyOrders, func(c *replica.Config) { c.Reserve = 1 << 20 })
	a := r.appendKafka(t, record.TopicConfig{})
	require.Equal(t, []any{kerr.MessageTooLarge, 0, kerr.NotEnoughReplicas}, a.send(slices.Concat(a.large(0, 5), a.large(0, 4), a.large(4, 1))...))
	require.Equal(t, []any{4}, a.send(a.large(4, 1)...))
}

func TestANullValueIsATombstoneOnlyInACompactedTopic(t *testing.T) {
	r := startTopics(t, onlyOrders)
	a := r.appendKafka(t, record.TopicConfig{Keys: record.KeysHistory})
	deletion := &logv1.Record{Key: make([]byte, 100_000), NullValue: true, Timestamp: 5, Headers: []*logv1.Header{{Key: "op"}}}
	require.Equal(t, []any{0}, a.send(a.part("orders:0", 0, deletion, nil)))
	require.True(t, proto.Equal(deletion, r.orderAt(0)))

	require.NoError(t, r.real.UpdateTopic(r.ctx, "orders", record.TopicConfig{Keys: record.KeysNewest}, record.SetsKeys))
	require.Equal(t, []any{kerr.InvalidRecord}, a.send(a.part("orders:0", 2, deletion, nil)))
	require.Equal(t, []any{2}, a.send(a.part("orders:0", 2, &logv1.Record{EmptyKey: true, NullValue: true}, deletion)))
	require.False(t, r.orderAt(2).Tombstone)
	require.True(t, proto.Equal(&logv1.Record{Offset: 3, Key: deletion.Key, Timestamp: 5, Headers: deletion.Headers, Tombstone: true}, r.orderAt(3)))
}

func TestAKafkaBatchGetsItsWriterInAnAppendOnlyTopic(t *testing.T) {
	r := startTopics(t, onlyOrders)
	a := r.appendKafka(t, record.TopicConfig{AppendOnly: true})
	tiny := a.part("orders:0", 0, make([]*logv1.Record, 20_000)...)
	require.Equal(t, []any{kerr.MessageTooLarge, 0, 0}, a.send(slices.Concat([]*nodev1.Part{tiny}, a.large(0, 3), a.large(0, 3))...))
	require.Equal(t, "alice", string(r.orderAt(2).Headers[0].Value))
}

func TestATombstoneKeepsItsHeaders(t *testing.T) {
	r := startTopics(t, onlyOrders)
	a := r.appendKafka(t, record.TopicConfig{Keys: record.KeysHistory})
	a.stream = call(r.proxy().Append(r.ctx)).ok(t)
	deletion := a.part("orders", 0, &logv1.Record{Key: []byte("k"), Headers: []*logv1.Header{{Key: "op"}}})
	deletion.Kafka = nil
	deletion.Delete = true
	require.Equal(t, []any{0}, a.send(deletion))
	require.Len(t, r.orderAt(0).Headers, 1)
}

func TestANativeWriteNeedsAPartitionThatExists(t *testing.T) {
	r := startTopics(t, onlyOrders)
	once := withRequestID(t, "1")
	call(r.alice.Produce(once, recordTo("orders", "a"))).ok(t)
	require.NoError(t, r.real.UpdateTopic(r.ctx, "orders", record.TopicConfig{Partitions: 2}, record.SetsPartitions))
	require.True(t, call(r.alice.Produce(once, recordTo("orders", "a"))).ok(t).Duplicate, "a refusal would make the client append it again")

	require.EqualValues(t, 1, call(r.alice.Produce(r.ctx, recordTo("orders:0", "b"))).ok(t).Offset)
	require.Equal(t, []uint64{2, 0}, call(r.alice.ProduceBatch(r.ctx, batchOf([]string{"orders:0", "c"}, []string{"orders:1", "d"}))).ok(t).Offsets)
	for _, name := range []string{"orders:2", "orders:1.dead", "orders2:0", "orders2:1"} {
		require.IsType(t, apierr.TopicNotFound{}, call(r.alice.Produce(r.ctx, recordTo(name, "x"))).refusal(t), name)
	}
}
