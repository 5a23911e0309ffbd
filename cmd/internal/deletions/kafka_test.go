package deletions

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file has Kafka's calls about topics and records as a proxy forwards them, each with its effect on the model.

// kafkaRefusals are the errors that the calls here can deserve.
var kafkaRefusals = []error{
	kerr.InvalidConfig, kerr.PolicyViolation, kerr.InvalidPartitions, kerr.TopicAlreadyExists, kerr.OffsetOutOfRange,
	kerr.InvalidCommitOffsetSize, kerr.UnknownMemberID, kerr.GroupIDNotFound, kerr.NonEmptyGroup, kerr.GroupSubscribedToTopic,
}

func (w *world) callKafka(name, details string, send func(context.Context, nodev1.KafkaClient) (*nodev1.KafkaError, error), effect func()) {
	w.call(name, details, func(ctx context.Context, cl *client.Client) error {
		refusal, err := send(ctx, nodev1.NewKafkaClient(cl.Conn()))
		if err != nil || refusal.GetCode() == 0 {
			return err
		}
		err = kerr.ErrorForCode(int16(refusal.Code))
		if slices.Contains(kafkaRefusals, err) {
			err = errExpected
		}
		return fmt.Errorf("%w: %v", err, refusal)
	}, effect)
}

func (w *world) changeTopic(name string, req *nodev1.ChangeTopicsRequest, effect func(id uint64)) {
	var res *nodev1.ChangeTopicsResponse
	send := func(ctx context.Context, k nodev1.KafkaClient) (_ *nodev1.KafkaError, err error) {
		res, err = k.ChangeTopics(ctx, req)
		return res.GetTopic().GetError(), err
	}
	if w.oneIn(4) {
		req.ValidateOnly = true
		w.callKafka("validate", name+" "+req.String(), send, func() {})
		req.ValidateOnly = false
	}
	w.callKafka(name, req.String(), send, func() { effect(res.Topic.Id) })
}

func (w *world) retainAgeOf(name string) time.Duration {
	described, err := w.cluster.leader().client.Topic(name).Describe(w.t.Context())
	require.NoError(w.t, err)
	return time.Duration(described.GetRetainSeconds()) * time.Second
}

func (p pairs) edits() (all []*nodev1.KafkaSettingEdit) {
	for _, name := range slices.Sorted(maps.Keys(p)) {
		edit := &nodev1.KafkaSettingEdit{Name: name, Value: p[name]}
		if edit.Value == reset {
			edit.Op = int32(kmsg.IncrementalAlterConfigOpDelete)
		}
		all = append(all, edit)
	}
	return all
}

func (w *world) createTopics(name string, partitions int, p pairs) {
	p = p.values()
	create := &nodev1.ChangeTopicsRequest_Create{Partitions: int32(partitions), Settings: p.edits()}
	w.changeTopic("CreateTopics", &nodev1.ChangeTopicsRequest{Topic: name, Change: &nodev1.ChangeTopicsRequest_Create_{Create: create}}, func(id uint64) {
		if w.topics[name] != nil {
			w.violation("not refused", "topic %s exists", name)
		}
		var c record.TopicConfig
		if partitions > 1 {
			c.Partitions = uint32(partitions)
		}
		w.addTopic(name, id, c)
		w.noteKafkaSettings(w.topics[name], w.underCluster(w.topics[name], withCompressionOf(p, p, p.over(c)), p, p, w.retainAgeOf(name)), p)
	})
}

// alterConfigs is IncrementalAlterConfigs, unless it replaces the topic's pairs.
func (w *world) alterConfigs(t *topic, edits pairs, replaces bool) {
	t = w.topics[t.base()]
	if replaces {
		edits = edits.values()
	}
	alter := &nodev1.ChangeTopicsRequest_Configure{Edits: edits.edits(), Replace: replaces}
	w.changeTopic("AlterConfigs", &nodev1.ChangeTopicsRequest{Topic: t.name, Change: &nodev1.ChangeTopicsRequest_Configure_{Configure: alter}}, func(uint64) {
		next, given := t.altered(edits, replaces)
		next = withCompressionOf(edits, given, next)
		if t.given[compressionType] != given[compressionType] { // a replacement resets it without naming it
			next = withCompressionOf(t.given, given, next)
		}
		for name := range pairChoices {
			if given[name] != t.given[name] && len(t.readable()) > 0 {
				w.counts["change of pair "+name]++
			}
		}
		w.noteKafkaSettings(t, w.underCluster(t, next, given, edits, w.retainAgeOf(t.name)), given)
	})
}

func (w *world) createPartitions(t *topic, count int) {
	t = w.topics[t.base()]
	grow := &nodev1.ChangeTopicsRequest_Grow{Partitions: int32(count)}
	w.changeTopic("CreatePartitions", &nodev1.ChangeTopicsRequest{Topic: t.name, Change: &nodev1.ChangeTopicsRequest_Grow_{Grow: grow}}, func(uint64) {
		w.noteKafkaSettings(t, changed(t.config, change{"Partitions": count}), t.given)
	})
}

func (w *world) noteKafkaSettings(first *topic, next record.TopicConfig, given pairs) {
	w.checkKeepsAsMuch(first, next)
	if !w.canHave(first, next) || slices.Contains(sorted(given), invalid) {
		w.violation("not refused", "topic %s went from %v to %v by %v", first.name, first.config, next, given)
	}
	isInherited := next.RetainAge != first.config.RetainAge && next.RetainAge != forever && given.expectsDefaultAge()
	span := w.segmentSpan(first)
	for _, t := range w.partitionsOf(first.name) {
		t.configure(next)
	}
	first.given = given
	if w.segmentSpan(first) > span {
		for _, t := range w.partitionsOf(first.name) {
			t.sparedFrom = t.next()
		}
	}
	if isInherited {
		first.inheritedAge = next.RetainAge
	} else if given[retentionMs] != reset {
		first.inheritedAge = 0
	}
}

// deleteRecords trims a partition. As in Kafka, cleanup.policy=compact alone refuses it. -1 is the end.
func (w *world) deleteRecords(t *topic, before int64) {
	trim := &nodev1.ChangeTopicsRequest_Trim{Partition: t.number(), Before: before}
	w.changeTopic("DeleteRecords", &nodev1.ChangeTopicsRequest{Topic: t.base(), Change: &nodev1.ChangeTopicsRequest_Trim_{Trim: trim}}, func(uint64) {
		if w.topics[t.base()].given.policy(t.config) == "compact" || before > int64(t.next()) {
			w.violation("not refused", "topic %s ends at %d, and has %v", t.name, t.next(), t.config)
		}
		if before == -1 {
			before = int64(t.next())
		}
		w.noteTrim(t, uint64(before), recordsDeleted)
	})
}

func (w *world) deleteTopics(t *topic) {
	deletion := &nodev1.ChangeTopicsRequest_Delete_{Delete: &nodev1.ChangeTopicsRequest_Delete{}}
	w.changeTopic("DeleteTopics", &nodev1.ChangeTopicsRequest{Topic: t.base(), Change: deletion}, func(uint64) { w.noteDeletion(t) })
}

// nulls tells a null value from an empty one, and an empty key from a null one.
type nulls struct{ isValueNull, isKeyEmpty bool }

func nullsOf(r *logv1.Record) nulls { return nulls{isValueNull: r.NullValue, isKeyEmpty: r.EmptyKey} }

func withValue(key string) *logv1.Record {
	return &logv1.Record{Key: []byte(key), EmptyKey: key == "", Value: []byte(rand.Text())}
}

func withNullValue(key string) *logv1.Record {
	return &logv1.Record{Key: []byte(key), EmptyKey: key == "", NullValue: true}
}

func withNullKey() *logv1.Record { return &logv1.Record{Value: []byte(rand.Text())} }

func (w *world) produceSomeNulls(t *topic) {
	batch := make([]*logv1.Record, 1+w.rand.IntN(3))
	for i := range batch {
		key := pick(w, keys...)
		batch[i] = pick(w, withValue(key), withNullValue(key), pick(w, withValue(""), withNullValue(""), withNullKey()))
	}
	w.produceKafka(t, batch...)
}

// produceKafka follows "Null values": with keys = newest, "a record with a key and a null value is a tombstone. ... In any other
// topic it deletes nothing". As in Kafka, a compacted topic refuses a null key, and accepts an empty one.
func (w *world) produceKafka(t *topic, records ...*logv1.Record) {
	now := time.Now()
	details := fmt.Sprintf("%s at %d: %v", t.name, t.next(), records)
	for _, r := range records {
		r.Timestamp = now.AddDate(pick(w, -1, 0, 1), 0, 0).UnixNano() // "Ages and the lag count from the append"
	}
	w.call("Produce", details, func(ctx context.Context, cl *client.Client) error { return appendKafka(ctx, cl, t, records) }, func() {
		batch := t.next()
		isCompacted := t.config.Keys == record.KeysNewest
		for _, r := range records {
			hasKey := len(r.Key) > 0
			switch {
			case r.EmptyKey:
				w.counts["empty key with keys "+t.config.Keys.String()]++
			case !hasKey && isCompacted:
				w.violation("not refused", "topic %s has a null key and %v", t.name, t.config)
			case r.NullValue:
				w.counts["null value with keys "+t.config.Keys.String()]++
			}
			t.append(&item{batch: batch, key: string(r.Key), value: r.Value, nulls: nullsOf(r), appendedAt: now, isTombstone: isCompacted && hasKey && r.NullValue})
		}
	})
}

func appendKafka(ctx context.Context, cl *client.Client, t *topic, records []*logv1.Record) error {
	return appendKafkaBatch(ctx, cl, t, &nodev1.KafkaBatch{ProducerId: -1}, records)
}

func appendKafkaBatch(ctx context.Context, cl *client.Client, t *topic, header *nodev1.KafkaBatch, records []*logv1.Record) error {
	encoded, err := encodeRecords(records)
	if err != nil {
		return err
	}
	part := &nodev1.Part{Topic: fmt.Sprint(t.base(), ":", t.number()), Count: uint32(len(records)), Records: encoded, Kafka: header}
	_, err = appendPart(ctx, nodev1.NewNodeClient(cl.Conn()).AppendKafka, part)
	return err
}

func encodeRecords(records []*logv1.Record) (batch []byte, _ error) {
	for _, r := range records {
		encoded, err := proto.Marshal(r)
		if err != nil {
			return nil, err
		}
		batch = record.AppendToBatch(batch, encoded)
	}
	return batch, nil
}

// appendPart sends a batch of one part as a proxy does, on the stream that open returns.
func appendPart(ctx context.Context, open func(context.Context, ...grpc.CallOption) (nodev1.Node_AppendClient, error), part *nodev1.Part) (*nodev1.PartResult, error) {
	stream, err := open(metadata.AppendToOutgoingContext(ctx, record.MetadataLocations, "true"))
	if err != nil {
		return nil, err
	}
	_ = stream.Send(&nodev1.AppendRequest{Count: part.Count, Parts: []*nodev1.Part{part}}) // Recv has the error
	res, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	outcome := status.New(codes.OK, "").Proto()
	if err := proto.Unmarshal(res.Parts[0].Error, outcome); err != nil {
		return nil, err
	}
	return res.Parts[0], status.ErrorProto(outcome)
}
