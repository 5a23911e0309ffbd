package server_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func (r *topicRig) setOrderPartitions(count uint32) {
	require.NoError(r.t, r.real.UpdateTopic(r.ctx, "orders", record.TopicConfig{Partitions: count}, record.SetsPartitions))
}

// mixedOrders returns a part whose values are the numbers below 20. Every second record has a key.
func mixedOrders(t *testing.T) *nodev1.Part {
	p := &nodev1.Part{Topic: "orders", Count: 20}
	for i := range p.Count {
		rec := &logv1.Record{Value: fmt.Append(nil, i)}
		if i%2 == 0 {
			rec.Key = rec.Value
		}
		p.Records = record.AppendToBatch(p.Records, call(proto.Marshal(rec)).ok(t))
	}
	return p
}

func TestAResentBatchFindsItsRecordsAfterAGrowth(t *testing.T) {
	r := startTopics(t, onlyOrders)
	stream := call(r.proxy().Append(r.ctx)).ok(t)
	send := func(n uint64) *nodev1.AppendResponse {
		return sendParts(t, stream, 41*n, mixedOrders(t), partOf("forbidden", "x"), mixedOrders(t)).ok(t)
	}
	require.Empty(t, send(0).Parts[0].Partitions)
	r.setOrderPartitions(3)
	first := send(1)
	r.setOrderPartitions(7)

	require.Equal(t, first.Parts[2].Offsets, send(1).Parts[2].Offsets)
	seen := map[string]bool{}
	for n := range uint64(2) {
		again := send(n)
		require.True(t, again.Duplicate)
		for _, part := range again.Parts {
			for i, offset := range part.Offsets {
				name := record.PartitionName("orders", int(part.Partitions[i]))
				stored := call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: name, Offset: offset})).ok(t).Record
				require.Equal(t, fmt.Sprint(i), string(stored.Value))
				seen[fmt.Sprint(name, "@", offset)] = true
			}
		}
	}
	require.Len(t, seen, 80)
	require.EqualValues(t, 80, r.real.Stats().Next)
}
