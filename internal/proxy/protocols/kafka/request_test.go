package kafka

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func commitOfOnePartition() *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Group: "g", Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}}
}

func TestANodesCallRateDelaysRequests(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		for _, req := range []kmsg.Request{
			new(kmsg.HeartbeatRequest), new(kmsg.JoinGroupRequest), new(kmsg.SyncGroupRequest), new(kmsg.ListGroupsRequest), new(kmsg.MetadataRequest),
			commitOfOnePartition(), &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, &kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}},
		} {
			api := (&Server{apis: servedAPIs()}).apiOf(kmsg.Key(req.Key()))
			allowed := time.Now().Add(2 * time.Second)
			r := topicsRequest(t, api.kind, func(_, _ any) error {
				if time.Now().Before(allowed) {
					return status.Convert(apierr.Overloaded{Limit: "request_rate", RetryAfter: 100 * time.Millisecond}).Err()
				}
				return nil
			})
			_, err := api.serve(r, t.Context(), req)
			require.NoError(t, err, api.key.Name())
			require.Nil(t, r.firstCode, api.key.Name())
			require.False(t, time.Now().Before(allowed), api.key.Name())
		}
	})
}

func TestACommitThatMayHaveCountedIsNotCalledRefused(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		codeAfter := func(first error, refusals ...*nodev1.OffsetRefusal) int16 {
			attempts := 0
			r := topicsRequest(t, kafkaerr.Group, func(_, out any) error {
				attempts++
				if attempts == 1 {
					return first
				}
				out.(*nodev1.CommitOffsetsResponse).Refusals = refusals
				return nil
			})
			resp, err := r.offsetCommit(t.Context(), commitOfOnePartition())
			require.NoError(t, err)
			return resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
		}
		stale := &nodev1.OffsetRefusal{Error: &nodev1.KafkaError{Code: int32(kerr.IllegalGeneration.Code)}, Indexes: []uint32{0}}
		require.Zero(t, codeAfter(apierr.OutcomeUnknown{}))
		require.Equal(t, kerr.NotCoordinator.Code, codeAfter(apierr.OutcomeUnknown{}, stale))
		require.Equal(t, kerr.IllegalGeneration.Code, codeAfter(apierr.NotLeader{}, stale))
	})
}
