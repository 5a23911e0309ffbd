package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/leader"
	"github.com/logd-io/logd/pkg/record"
)

func (r *request) offsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest) (response, error) {
	resp := kmsg.NewPtrOffsetCommitResponse()
	items := func(yield func(offsetItem[int16]) bool) {
		for _, t := range req.Topics {
			results := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
			resp.Topics = append(resp.Topics, kmsg.OffsetCommitResponseTopic{Topic: t.Topic, Partitions: results})
			topic := offsetName(t.Topic)
			for i, p := range t.Partitions {
				results[i].Partition = p.Partition
				o := &nodev1.GroupOffset{Topic: topic, Partition: p.Partition, Offset: p.Offset}
				if p.Metadata != nil {
					o.Metadata = offsetText(*p.Metadata, record.MaxCommitMetadata)
				}
				if !yield(offsetItem[int16]{o, &results[i].ErrorCode}) {
					return
				}
			}
		}
	}
	var failure int16 // of a whole call, after which the later ones are not sent
	for offsets, results := range offsetChunks(items) {
		got := new(nodev1.CommitOffsetsResponse)
		if failure == 0 {
			failure = r.code(r.offsetCommitChunk(ctx, req, offsets, got), req.Group)
		}
		for i, code := range r.offsetCodes(got.GetRefusals(), len(offsets), req.Group) {
			*results[i] = cmp.Or(failure, code)
		}
	}
	return resp, nil
}

func (r *request) offsetCommitChunk(ctx context.Context, req *kmsg.OffsetCommitRequest, offsets []*nodev1.GroupOffset, got *nodev1.CommitOffsetsResponse) error {
	commit := &nodev1.CommitOffsetsRequest{Group: offsetName(req.Group), Generation: req.Generation, MemberId: offsetName(req.MemberID), Offsets: offsets}
	if req.InstanceID != nil {
		commit.InstanceId = offsetName(*req.InstanceID)
	}
	wasRepeated, err := r.offsetCall(ctx, leader.Repeatable, nodev1.Kafka_CommitOffsets_FullMethodName, commit, got)
	if wasRepeated && (err != nil || len(got.GetRefusals()) > 0) {
		// A refusal says that nothing has changed, but the first attempt may have come before its cause. The client's retry gets it.
		return apierr.OutcomeUnknown{}
	}
	return err
}
