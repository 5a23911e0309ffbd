package server

import (
	"context"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/rpc/lockstep"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/machine"
)

var (
	ackActions = map[logv1.AckAction]dispatch.Action{
		logv1.AckAction_ACK_ACTION_UNSPECIFIED: dispatch.Done,
		logv1.AckAction_ACK_ACTION_DONE:        dispatch.Done,
		logv1.AckAction_ACK_ACTION_RETRY:       dispatch.Retry,
		logv1.AckAction_ACK_ACTION_GIVE_UP:     dispatch.GiveUp,
		logv1.AckAction_ACK_ACTION_EXTEND:      dispatch.Extend,
	}
	ackResults = map[machine.Verdict]logv1.AckResult{
		machine.Accepted:    logv1.AckResult_ACK_RESULT_OK,
		machine.AlreadyDone: logv1.AckResult_ACK_RESULT_ALREADY_DONE,
		machine.Stale:       logv1.AckResult_ACK_RESULT_STALE,
	}
)

// ackCall is a call of Topics.Ack, and its answer.
type ackCall struct {
	dispatch.Finish
	req    logv1.AckRequest
	action dispatch.Action
	lease  time.Duration // the new lease, if the action is Extend
}

// ack answers Topics.Ack.
func (s *Server) ack(ctx context.Context, in *frame) (*frame, error) {
	out, position, err := s.answerAck(ctx, in)
	if position > 0 {
		s.setPositionTrailer(ctx, position)
	}
	return out, err
}

// ackStream answers Topics.AckStream.
func (s *Server) ackStream(stream grpc.ServerStream) error {
	ctx, by, snd := stream.Context(), callerOf(stream.Context()), newSender(stream)
	stop, end := context.WithCancelCause(ctx)
	defer end(errEnded)
	answer := func(in *frame) error {
		if err := by.rates.Call(by.principal); err != nil {
			return err
		}
		out, _, err := s.answerAck(ctx, in)
		if err != nil {
			return err
		}
		return snd.send(out)
	}
	return s.supervise(snd, apierr.OutcomeUnknown{}, func(why error) bool { end(why); return true },
		func() error { return lockstep.Serve(stop, stream, s.goroutines.Go, answer) })
}

// answerAck carries out a request. If the answer has records, position is this node's next position.
func (s *Server) answerAck(ctx context.Context, in *frame) (_ *frame, position record.Position, _ error) {
	by, c := callerOf(ctx), new(ackCall)
	if err := s.parseAck(ctx, in, c); err != nil {
		return nil, 0, err
	}
	if c.action == dispatch.Done {
		position = s.replica.Consumers().Finish(ctx, by.principal, &c.Finish)
	} else {
		c.Verdicts, c.lease, c.Err = s.replica.Consumers().Ack(ctx, c.Queue, dispatch.Ack{
			Receipts: c.Receipts, Action: c.action, Delay: millis(c.req.GetDelayMs()), Reason: c.req.GetReason(),
		})
	}
	response, err := c.response(by)
	return &frame{out: [][]byte{response}}, position, err
}

// Finish answers the calls of Topics.Ack that a proxy has gathered for one principal.
func (s *Server) Finish(ctx context.Context, req *nodev1.FinishRequest) (*nodev1.FinishResponse, error) {
	acks := req.GetAcks()
	if len(acks) == 0 || len(acks) > record.MaxFinishes {
		return nil, apierr.Invalid{Field: "acks", Why: fmt.Sprintf("1 to %d, not %d", record.MaxFinishes, len(acks))}
	}
	by, calls, all := callerOf(ctx), make([]ackCall, len(acks)), make([]*dispatch.Finish, len(acks))
	for i := range calls {
		c := &calls[i]
		if all[i] = &c.Finish; i > 0 { // Server.admit has counted the first call against the rate limit
			c.Err = by.rates.Call(by.principal)
		}
		if c.Err == nil {
			c.Err = s.parseAck(ctx, &frame{in: acks[i]}, c)
		}
		if c.Err == nil && c.action != dispatch.Done {
			c.Err = apierr.Invalid{Field: "action", Why: "Finish takes only the action done"}
		}
	}
	position := s.replica.Consumers().Finish(ctx, by.principal, all...)
	resp := &nodev1.FinishResponse{Position: uint64(position), Answers: make([]*nodev1.FinishAnswer, len(acks))}
	for i := range calls {
		response, err := calls[i].response(by)
		if resp.Answers[i] = (&nodev1.FinishAnswer{Response: response}); err == nil {
			continue
		}
		refusal := status.Convert(s.status(nodev1.Node_Finish_FullMethodName, by.redact(err)))
		if resp.Answers[i].Status, err = proto.Marshal(refusal.Proto()); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// parseAck decodes a request into c, and returns an error if the request is refused. If the caller lacks the right to
// receive or is over its read rate, the acknowledgement proceeds, but leases no further records.
func (s *Server) parseAck(ctx context.Context, in *frame, c *ackCall) error {
	req := &c.req
	if err := in.decode(req); err != nil {
		return err
	}
	action, known := ackActions[req.GetAction()]
	switch {
	case !known:
		return apierr.Invalid{Field: "action", Why: fmt.Sprintf("this node knows no action %d", req.GetAction())}
	case req.GetDelayMs() != 0 && action != dispatch.Retry: // a client that forgot to set Retry would finish the record
		return apierr.Invalid{Field: "delay_ms", Why: "only the action retry has a delay"}
	case req.GetNextRecords() != 0 && action != dispatch.Done:
		return apierr.Invalid{Field: "next_records", Why: "only the action done leases further records"}
	}
	c.action, c.Queue, c.Receipts, c.Worker = action, queueOf(req), req.GetReceipts(), req.GetWorker()
	by, err := s.permitConsumer(ctx, c.Queue)
	if err == nil && req.GetNextRecords() > 0 && by.grant.Can(c.Queue.Topic, authz.Receive) && by.rates.CheckRead(by.principal) == nil {
		c.Next = int(min(req.GetNextRecords(), math.MaxInt32))
	}
	return err
}

// response returns the encoded AckResponse, and counts its records as read.
func (c *ackCall) response(by caller) ([]byte, error) {
	if c.Err != nil {
		return nil, c.Err
	}
	response, read := encodeDeliveries(c.Deliveries, record.AppendNextDelivery)
	if read > 0 {
		by.rates.ChargeRead(by.principal, read)
	}
	results := make([]logv1.AckResult, len(c.Verdicts))
	for i, v := range c.Verdicts {
		results[i] = ackResults[v]
	}
	return proto.MarshalOptions{}.MarshalAppend(response, &logv1.AckResponse{Results: results, LeaseMs: uint32(c.lease.Milliseconds())})
}
