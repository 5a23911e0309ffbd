package consumer

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/lockstep"
	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/batched"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Ack handles Topics.Ack. It changes req.
func (svc *Service) Ack(ctx context.Context, req *logv1.AckRequest, servedBy *string) (any, error) {
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	reads, unnamed := svc.prepareNext(principal, req)
	if !reads {
		a, err := svc.ack(ctx, principal, req, nil, servedBy)
		return a.encoded(), err
	}
	return svc.inSession(ctx, principal, func() (response, error) { return svc.ack(ctx, principal, req, unnamed, servedBy) })
}

// AckStream handles Topics.AckStream. A drain ends the stream between two requests.
func (svc *Service) AckStream(stream grpc.ServerStream) error {
	ctx := stream.Context()
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return err
	}
	s, _, err := svc.sessions.Of(ctx, principal)
	if err != nil {
		return err
	}
	err = lockstep.Serve(svc.relay.Draining(), stream, func(f func()) { svc.relay.Go(f) }, func(req *logv1.AckRequest) error {
		if err := relay.RateLimitError(svc.relay.Rates.Call(principal)); err != nil {
			return relay.WithPushback(ctx, err)
		}
		reads, unnamed := svc.prepareNext(principal, req)
		servedBy := ""
		a, err := svc.ack(ctx, principal, req, unnamed, &servedBy)
		relay.NoteServed(ctx, servedBy)
		if err != nil {
			return err
		}
		if reads {
			svc.noteRead(principal, s, a)
		}
		err = stream.SendMsg(a.encoded())
		if err != nil {
			unnamed.release()
		}
		return err
	})
	if errors.Is(err, context.Canceled) && svc.relay.Draining().Err() != nil {
		return relay.ErrStopping
	}
	return err
}

// prepareNext returns whether req should lease further records, and changes req accordingly. Its second result is that of nameCall.
func (svc *Service) prepareNext(principal string, req *logv1.AckRequest) (bool, *unnamedCall) {
	if req.GetNextRecords() == 0 || svc.relay.Account(principal).IsShort(membudget.Responses) || svc.relay.Rates.CheckRead(principal) != nil {
		req.NextRecords = 0 // the worker's next Receive returns the reason
		return false, nil
	}
	return true, svc.nameCall(principal, req.GetTopic(), req.GetQueue(), &req.Worker)
}

// reserveForNext reserves the response to one call of acks. An ack never waits for memory: prepareNext has seen that
// some is free.
func reserveForNext(r *relay.Relay, principal string, wantsRecords bool) membudget.Reservation {
	memory := r.Account(principal).Reserve(membudget.Responses)
	if wantsRecords {
		memory.Set(responseBytes)
	}
	return memory
}

// ack sends req to the leader, grouped with other clients' acks if possible. A traced call is sent alone, so that its
// trace continues on the node.
func (svc *Service) ack(ctx context.Context, principal string, req *logv1.AckRequest, unnamed *unnamedCall, servedBy *string) (a response, _ error) {
	request, err := proto.Marshal(req)
	if err != nil {
		return a, err
	}
	isDone := req.GetAction() == logv1.AckAction_ACK_ACTION_UNSPECIFIED || req.GetAction() == logv1.AckAction_ACK_ACTION_DONE
	// A request above maxGroupBytes would fit no group, and would block the acks behind it.
	canGroup := isDone && len(req.GetReceipts()) > 0 && len(request) <= maxGroupBytes && svc.relay.Span(ctx) == nil
	wantsRecords := req.GetNextRecords() > 0
	req.Reset() // the decoded request can take ten times the memory of the encoded one
	call := svc.call(leader.Repeatable, servedBy)
	err = call.Run(ctx, principal, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		defer func() { unnamed.noteAttempt(err) }()
		if canGroup {
			a, err = svc.acks.submit(ctx, queueKey{principal, conn}, request, wantsRecords)
			return err
		}
		memory := reserveForNext(svc.relay, principal, wantsRecords)
		defer memory.Release()
		alone := fetch{method: logv1.Topics_Ack_FullMethodName, sizeLimit: relay.AnySize, req: &relay.EncodedMessage{Data: mem.BufferSlice{mem.SliceBuffer(request)}}}
		defer alone.reply.Free()
		if err = alone.attempt(ctx, conn); err == nil {
			a = alone.take()
		}
		return err
	})
	jobs := batched.CountMessages(a.bytes(), nextJobsField)
	if !unnamed.settle(ctx, jobs) {
		a.message.Free()
		return response{}, apierr.OutcomeUnknown{} // any other error would say that the ack has had no effect
	}
	svc.relay.CountServed(*servedBy, jobs)
	return a, err
}
