package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (r *request) offsetDelete(ctx context.Context, req *kmsg.OffsetDeleteRequest) (response, error) {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	items := func(yield func(offsetItem[int16]) bool) {
		for _, t := range req.Topics {
			results := make([]kmsg.OffsetDeleteResponseTopicPartition, len(t.Partitions))
			resp.Topics = append(resp.Topics, kmsg.OffsetDeleteResponseTopic{Topic: t.Topic, Partitions: results})
			topic := offsetName(t.Topic)
			for i, p := range t.Partitions {
				results[i].Partition = p.Partition
				if !yield(offsetItem[int16]{&nodev1.GroupOffset{Topic: topic, Partition: p.Partition}, &results[i].ErrorCode}) {
					return
				}
			}
		}
	}
	for partitions, results := range offsetChunks(items) {
		deletion := &nodev1.DeleteOffsetsRequest{Group: offsetName(req.Group), Partitions: partitions}
		got := new(nodev1.DeleteOffsetsResponse)
		if _, err := r.offsetCall(ctx, leader.Once, nodev1.Kafka_DeleteOffsets_FullMethodName, deletion, got); err != nil {
			return &kmsg.OffsetDeleteResponse{ErrorCode: r.code(err, req.Group)}, nil
		}
		for i, code := range r.offsetCodes(got.GetRefusals(), len(partitions), req.Group) {
			*results[i] = code
		}
	}
	return resp, nil
}
