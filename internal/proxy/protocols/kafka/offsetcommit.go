package kafka

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// lastCommitTime is how long after its arrival a commit may still go to the leader although its client has left. Clients
// send a last commit and close at once. One that has waited longer may be followed by a newer commit.
const lastCommitTime = time.Second

var errCommitDropped = kafkaerr.New(kerr.NotCoordinator,
	"the commit was delayed, and could replace a later one: its client has closed the connection, or has sent too much behind it")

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
	var attempts int
	var dropped error
	isHeld := r.Relay.Tables.Load().Leader == nil
	call := r.leaderCall(leader.Repeatable)
	err := call.Run(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		attempts++
		isDelayed := isHeld || attempts > 1 || r.age() > lastCommitTime
		if isDelayed && r.conn.inbox.mayHaveEnded() {
			// The client may have committed a later offset since, on another connection or through another proxy (KF14).
			dropped = errCommitDropped
			return nil
		}
		return conn.Invoke(ctx, nodev1.Kafka_CommitOffsets_FullMethodName, commit, got, grpc.StaticMethod())
	})
	err = cmp.Or(dropped, err, kafkaerr.FromProto(got.GetError()))
	if call.IsOutcomeUnknown() && (err != nil || len(got.GetRefusals()) > 0) {
		// A refusal says that nothing has changed, but the first attempt may have come before its cause. The client's retry gets it.
		return apierr.OutcomeUnknown{}
	}
	return err
}
