package client_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

var errUnavailable = status.Error(codes.Unavailable, "connection refused")

// fixture lets a test play the server of a client, in virtual time and without a connection.
type fixture struct {
	*testing.T
	client *client.Client
	ctx    context.Context
	stop   context.CancelFunc
	calls  chan call
	ended  chan error
}

// call is a request that waits for its response: a message or an error.
type call struct {
	req      any
	response chan any
}

func withFixture(t *testing.T, test func(*fixture)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &fixture{T: t, calls: make(chan call), ended: make(chan error, 1)}
		s.ctx, s.stop = context.WithCancel(t.Context())
		var err error
		s.client, err = client.Dial("/never/opened", nil,
			grpc.WithUnaryInterceptor(func(ctx context.Context, _ string, req, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
				return (&scriptedCall{ctx: ctx, calls: s.calls, req: req}).RecvMsg(reply)
			}),
			grpc.WithStreamInterceptor(func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, _ string, _ grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
				return &scriptedCall{ctx: ctx, calls: s.calls}, nil
			}))
		require.NoError(t, err)
		defer s.client.Close()
		test(s)
	})
}

// scriptedCall asks the test for each of its responses.
type scriptedCall struct {
	grpc.ClientStream
	ctx   context.Context
	calls chan call
	req   any
}

func (p *scriptedCall) SendMsg(req any) error { p.req = req; return nil }
func (p *scriptedCall) CloseSend() error      { return nil }

func (p *scriptedCall) Header() (metadata.MD, error) { return metadata.MD{}, nil }

func (p *scriptedCall) RecvMsg(reply any) error {
	for c, calls := (call{p.req, make(chan any, 1)}), p.calls; p.ctx.Err() == nil; calls = nil {
		select {
		case calls <- c:
		case <-p.ctx.Done():
		case response := <-c.response:
			if err, ok := response.(error); ok {
				return err
			}
			proto.Merge(reply.(proto.Message), response.(proto.Message))
			return nil
		}
	}
	return status.FromContextError(p.ctx.Err()).Err()
}

// respond waits for the next call, sends it the given reply, and returns its request. A nil reply leaves the call
// without a response.
func (s *fixture) respond(reply any) any {
	c := <-s.calls
	if reply != nil {
		c.response <- reply
	}
	return c.req
}

func (s *fixture) wantDone(done string, reply any) {
	s.Helper()
	require.Equal(s, done, s.respond(reply).(interface{ GetDone() string }).GetDone())
}

func (s *fixture) ack(action logv1.AckAction, result logv1.AckResult) *logv1.AckRequest {
	s.Helper()
	req := s.respond(&logv1.AckResponse{Results: []logv1.AckResult{result}}).(*logv1.AckRequest)
	require.Equal(s, action, req.GetAction())
	return req
}

// accept responds to the next call, which must be an R with one receipt.
func accept[R any](s *fixture) *R {
	s.Helper()
	req := s.respond(&logv1.AckResponse{Results: []logv1.AckResult{ackOK}})
	require.IsType(s, new(R), req)
	return req.(*R)
}

const (
	ackDone, ackRetry, ackExtend = logv1.AckAction_ACK_ACTION_DONE, logv1.AckAction_ACK_ACTION_RETRY, logv1.AckAction_ACK_ACTION_EXTEND
	ackOK, ackStale              = logv1.AckResult_ACK_RESULT_OK, logv1.AckResult_ACK_RESULT_STALE
)

func withDone(done string) *logv1.ConsumeResponse {
	return &logv1.ConsumeResponse{Record: &logv1.Record{}, Done: done}
}

func delivery(receipt string, attempt uint32) *logv1.ReceiveResponse {
	return &logv1.ReceiveResponse{Deliveries: []*logv1.Delivery{{Record: &logv1.Record{}, Receipt: receipt, Attempt: attempt, LeaseMs: 3000}}}
}
