package readers_test

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// readFetch consumes from the subject's offset with a Kafka client that does not reset its offset.
func readFetch(r *round, q *query) (cell, error) {
	start := map[string]map[int32]kgo.Offset{q.topic: {int32(q.partition): kgo.NewOffset().At(subjectOffset)}}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(r.Kafka()...), kgo.ConsumePartitions(start), kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.DisableFetchSessions())
	if err != nil {
		return "", err
	}
	defer consumer.Close()
	var all results
	for !slices.ContainsFunc(all, q.isLast) {
		fetches := consumer.PollFetches(q.ctx)
		if errors.Is(fetches.Err(), kerr.OffsetOutOfRange) {
			return gotOutOfRange, nil
		}
		if err := fetches.Err(); err != nil {
			return "", err
		}
		for got := range fetches.RecordsAll() {
			all = append(all, result{Record: &logv1.Record{Offset: uint64(got.Offset), Key: got.Key, Value: got.Value, Tombstone: got.Value == nil}})
		}
	}
	return q.ofRange(all)
}

// listOffsets searches for the subject's own time.
func listOffsets(r *round, q *query) (cell, error) {
	kafka, err := kgo.NewClient(kgo.SeedBrokers(r.Kafka()...))
	if err != nil {
		return "", err
	}
	defer kafka.Close()
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Partition = int32(q.partition)
	partition.Timestamp = timeOf(subjectOffset).UnixMilli()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: q.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	resp, err := req.RequestWith(q.ctx, kafka)
	if err != nil {
		return "", err
	}
	found := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
		return "", err
	}
	if found.Offset < 0 {
		return gotNotFound, nil
	}
	return ofSearch(uint64(found.Offset))
}
