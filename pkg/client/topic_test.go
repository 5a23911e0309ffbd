package client_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestConditionsAreRepeatedWithOneRequestID(t *testing.T) {
	unknown := apierr.OutcomeUnknown{}
	taken := apierr.Conflict{Topic: "orders", Expected: 7, Next: 8}
	marked := &logv1.Record{Value: record(1).GetValue(), Headers: []*logv1.Header{{Key: "owner"}}}
	for name, tc := range map[string]struct {
		own                 *logv1.Record
		first, second, want error
	}{
		"appended":                            {record(2), unknown, nil, nil},
		"another record has the offset":       {record(2), unknown, taken, taken},
		"only a header differs":               {marked, unknown, taken, taken},
		"the request id may be forgotten":     {record(1), unknown, taken, unknown},
		"the first attempt had no connection": {record(1), errUnavailable, taken, taken},
		"the first attempt may still succeed": {record(2), unknown, apierr.Conflict{Topic: "orders", Expected: 7, Next: 6}, unknown},
	} {
		var ids []string
		orders := scriptedClient(t, &ids, tc.first, tc.second).Topic("orders")
		require.ErrorIs(t, orders.ProduceAt(t.Context(), "", 7, tc.own), tc.want, name)
		require.Equal(t, tc.second, orders.ProduceAt(t.Context(), "", 7, record(1)), name)
		require.Len(t, ids, 3)
		require.Equal(t, ids[0], ids[1])
		require.NotEqual(t, ids[0], ids[2])
	}
}

// forgetfulServer is a server that appends a record, ends the call without a reason, and then forgets the request id.
type forgetfulServer struct {
	logv1.UnimplementedTopicsServer
	stored atomic.Pointer[logv1.Record]
}

func (s *forgetfulServer) Produce(_ context.Context, req *logv1.TopicProduceRequest) (*logv1.ProduceResponse, error) {
	if s.stored.CompareAndSwap(nil, req.GetRecord()) {
		return nil, errUnavailable
	}
	return nil, apierr.Conflict{Topic: req.GetTopic(), Next: 1}
}

func (s *forgetfulServer) Consume(context.Context, *logv1.TopicConsumeRequest) (*logv1.ConsumeResponse, error) {
	return &logv1.ConsumeResponse{Record: s.stored.Load()}, nil
}

func TestAConflictWithItsOwnRecordIsAnUnknownOutcome(t *testing.T) {
	err := dialTopics(t, new(forgetfulServer)).Topic("t").ProduceAt(t.Context(), "", 0, record(1))
	require.Equal(t, apierr.ReasonOutcomeUnknown, apierr.ReasonOf(err), err)
}

// recreatingServer is a server whose first call fails, and whose topic is replaced after each record. It lists one
// topic a page.
type recreatingServer struct {
	logv1.UnimplementedTopicsServer
	id atomic.Uint64
}

func (s *recreatingServer) GetOffsets(context.Context, *logv1.TopicOffsetsRequest) (*logv1.TopicOffsetsResponse, error) {
	if s.id.CompareAndSwap(0, 2) {
		return nil, apierr.Draining{}
	}
	return &logv1.TopicOffsetsResponse{TopicId: s.id.Load()}, nil
}

func (s *recreatingServer) ConsumeStream(req *logv1.TopicConsumeRequest, stream logv1.Topics_ConsumeStreamServer) error {
	if id := s.id.Add(1) - 1; req.GetTopicId() != 0 && req.GetTopicId() != id {
		return apierr.TopicNotFound{Topic: req.GetTopic()}
	}
	if err := stream.Send(&logv1.ConsumeResponse{Record: &logv1.Record{Offset: req.GetOffset()}}); err != nil {
		return err
	}
	return apierr.Draining{}
}

func (*recreatingServer) ListTopics(_ context.Context, req *logv1.ListTopicsRequest) (*logv1.ListTopicsResponse, error) {
	names := []string{"a1", "a2", "a3"}
	i := slices.Index(names, req.GetAfter()) + 1
	return &logv1.ListTopicsResponse{Topics: []*logv1.Topic{{Name: names[i]}}, More: i < 2}, nil
}

func (*recreatingServer) ProduceBatch(context.Context, *logv1.ProduceBatchRequest) (*logv1.ProduceBatchResponse, error) {
	return &logv1.ProduceBatchResponse{}, nil
}

func dialTopics(t *testing.T, s logv1.TopicsServer) *client.Client {
	lis := testutil.Listen(t)
	srv := grpc.NewServer()
	logv1.RegisterTopicsServer(srv, s)
	testutil.Serve(t, srv, lis)
	return connect(t, lis)
}

func TestFollowEndsWhenItsTopicIsRecreated(t *testing.T) {
	seen := 0
	err := dialTopics(t, new(recreatingServer)).Topic("orders").Follow(t.Context(), 0, func(r *logv1.Record) error {
		require.Zero(t, r.GetOffset())
		seen++
		return nil
	})
	require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(err))
	require.Equal(t, 1, seen)
}

func TestTopicsAreListedOverAllPages(t *testing.T) {
	all, err := dialTopics(t, new(recreatingServer)).Topics(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, all, 3)
}

func TestTheClientChecksTopicArgumentsAndResponses(t *testing.T) {
	c := dialTopics(t, new(recreatingServer))
	_, err := c.Topic("a").Describe(t.Context())
	require.ErrorAs(t, err, new(apierr.TopicNotFound), "only longer names exist")
	_, err = c.Topic("a").SetRetention(t.Context(), time.Millisecond)
	require.ErrorAs(t, err, new(apierr.Invalid), "a fraction of a second would be sent as 0")
	_, err = c.Topic("a").Create(t.Context(), -time.Second)
	require.ErrorAs(t, err, new(apierr.Invalid))
	_, err = c.ProduceBatch(t.Context(), "", c.Topic("a").Part(record(1)))
	require.ErrorContains(t, err, "0 offsets for 1 parts")
}

// The log has lost records that the reader has seen, so the same offset may be another record by now.
func TestFollowEndsIfItsStreamCannotBeResumed(t *testing.T) {
	withFixture(t, func(s *fixture) {
		go func() {
			s.ended <- s.client.Topic("t").WithID(2).Follow(s.ctx, 3, func(*logv1.Record) error { return nil })
		}()
		s.respond(apierr.NotSent{})
		s.respond(apierr.ResumeFailed{Offset: 3})
		require.Equal(s, apierr.ReasonResumeFailed, apierr.ReasonOf(<-s.ended))
	})
}
