package kafka

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// topicsNode is a leader that responds with a function.
type topicsNode struct {
	route.Upstream
	grpc.ClientConnInterface
	serve func(req, resp any) error
}

func (*topicsNode) ID() string { return "n1" }

func (*topicsNode) Acquire() func() { return func() {} }

func (n *topicsNode) Conn() grpc.ClientConnInterface { return n }

func (n *topicsNode) Invoke(_ context.Context, _ string, req, resp any, _ ...grpc.CallOption) error {
	return n.serve(req, resp)
}

func topicsRequest(t *testing.T, kind kafkaerr.Kind, serve func(req, resp any) error) *request {
	tables := new(route.Holder)
	tables.Publish(route.New(route.Spec{ClusterID: "c", Leader: &topicsNode{serve: serve}}))
	shared, err := relay.New(relay.Config{Tables: tables})
	require.NoError(t, err)
	return &request{Server: &Server{Config: Config{Relay: shared, Logger: shared.Logger}}, conn: new(conn), api: &api{kind: kind}, version: 12}
}

func TestMetadataOfManyTopicsWaitsForItsMemory(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const count = 100_000
		r := topicsRequest(t, kafkaerr.Metadata, func(in, out any) error {
			req, resp := in.(*nodev1.DescribeTopicsRequest), out.(*nodev1.DescribeTopicsResponse)
			require.LessOrEqual(t, req.GetLimit(), uint32(1000))
			after, _ := strconv.Atoi(req.GetAfter())
			for i := after + 1; i <= min(after+int(req.GetLimit()), count); i++ {
				resp.Topics = append(resp.Topics, &topicDescription{Name: strconv.Itoa(i), Id: uint64(i), Partitions: 1})
			}
			return nil
		})
		account := membudget.New(64<<20, nil).For("")
		other := account.Reserve(membudget.Responses)
		other.Set(20 << 20)
		began := time.Now()
		time.AfterFunc(time.Second, other.Release)
		r.memory = account.Reserve(membudget.Responses)
		got, err := r.metadata(t.Context(), new(kmsg.MetadataRequest))
		require.NoError(t, err)
		require.Equal(t, time.Second, time.Since(began))
		body := got.AppendTo(nil)
		require.Greater(t, r.memory.Size(), len(body))
		resp := kmsg.MetadataResponse{Version: 12}
		require.NoError(t, resp.ReadFrom(body))
		require.Equal(t, count, len(resp.Topics))
	})
}

// KF4: an empty list would say that all topics are missing.
func TestMetadataListsNothingWithoutANode(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		r := topicsRequest(t, kafkaerr.Metadata, func(_, _ any) error { return apierr.Draining{} })
		_, err := r.metadata(t.Context(), new(kmsg.MetadataRequest))
		require.Equal(t, apierr.ReasonNotRead, apierr.ReasonOf(err))
	})
}

func TestTopicChangesAfterAnUnknownOutcome(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var attempts []string
		r := topicsRequest(t, kafkaerr.Admin, func(in, out any) error {
			req, resp := in.(*nodev1.ChangeTopicsRequest), out.(*nodev1.ChangeTopicsResponse)
			resp.Topic = &topicDescription{Id: 7}
			resp.Offset = 40
			if req.GetValidateOnly() {
				return nil
			}
			attempts = append(attempts, fmt.Sprint("id ", req.GetTopicId(), " before ", req.GetTrim().GetBefore()))
			if !req.GetRetry() {
				return apierr.OutcomeUnknown{}
			}
			return nil
		})
		requireAttempts := func(req *nodev1.ChangeTopicsRequest, outcome error, want ...string) {
			attempts = nil
			_, err := r.changeTopic(t.Context(), req, new(string))
			require.Equal(t, outcome, err)
			require.Equal(t, want, attempts)
		}
		type change = nodev1.ChangeTopicsRequest
		requireAttempts(&change{Change: &nodev1.ChangeTopicsRequest_Create_{Create: new(nodev1.ChangeTopicsRequest_Create)}}, nil, "id 0 before 0", "id 0 before 0")
		requireAttempts(&change{Change: &nodev1.ChangeTopicsRequest_Delete_{Delete: new(nodev1.ChangeTopicsRequest_Delete)}}, nil, "id 7 before 0", "id 7 before 0")
		requireAttempts(&change{Change: &nodev1.ChangeTopicsRequest_Trim_{Trim: &nodev1.ChangeTopicsRequest_Trim{Before: -1}}}, nil, "id 7 before 40", "id 7 before 40")
		requireAttempts(&change{Change: &nodev1.ChangeTopicsRequest_Configure_{Configure: new(nodev1.ChangeTopicsRequest_Configure)}},
			apierr.OutcomeUnknown{}, "id 0 before 0")
	})
}

func TestManyTopicChangesAreHeldOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		r := topicsRequest(t, kafkaerr.Admin, func(_, _ any) error { return apierr.NotLeader{} })
		req := new(kmsg.DeleteTopicsRequest)
		for i := range 100 {
			req.TopicNames = append(req.TopicNames, strconv.Itoa(i))
		}
		began := time.Now()
		resp, err := r.deleteTopics(t.Context(), req)
		require.NoError(t, err)
		require.LessOrEqual(t, time.Since(began), r.Relay.HoldTimeout)
		require.Equal(t, kerr.RequestTimedOut.Code, resp.(*kmsg.DeleteTopicsResponse).Topics[99].ErrorCode)
	})
}
