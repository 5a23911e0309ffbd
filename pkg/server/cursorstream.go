package server

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
)

// holdRequest is a request for a stream of a cursor.
type holdRequest interface {
	cursorRequest
	GetDone() string
	GetExclusive() bool
}

// withCursorHold takes hold of a cursor and runs the callback as a reading stream (see Server.serveReadStream). When
// the hold ends, the callback's context is cancelled and the cursor is released at once, even if the callback is stuck
// in a send.
func (s *Server) withCursorHold(stream grpc.ServerStream, req holdRequest, work func(context.Context, *sender, *dispatch.Hold) error) error {
	name := cursorOf(req)
	by, err := s.permitCursorRead(stream.Context(), name, req.GetDone())
	if err != nil {
		return err
	}
	return s.serveReadStream(by.wrapStream(stream), func(ctx context.Context, snd *sender) error {
		hold, err := s.replica.Consumers().Hold(ctx, by.dispatchCaller(name), name, req.GetDone(), req.GetExclusive())
		if err != nil {
			return err
		}
		held, cancel := context.WithCancelCause(ctx)
		defer cancel(errEnded)
		s.goroutines.Go(func() {
			defer hold.Release()
			cancel(hold.Wait(held))
		})
		err = work(held, snd, hold)
		return cmp.Or(context.Cause(held), err)
	})
}

// holdCursor answers Node.HoldCursor.
func (s *Server) holdCursor(stream grpc.ServerStream) error {
	var req nodev1.HoldCursorRequest
	if err := receiveRequest(stream, &req); err != nil {
		return err
	}
	return s.withCursorHold(stream, &req, func(ctx context.Context, snd *sender, h *dispatch.Hold) error {
		err := snd.send(&nodev1.HoldCursorResponse{
			TopicId: h.Topic.ID, Epoch: h.At.Epoch, Offset: uint64(h.At.Offset), Skipped: h.Skipped, Position: uint64(h.Topic.Position),
		})
		if err == nil {
			<-ctx.Done()
		}
		return err
	})
}

// streamCursor answers a Topics.ConsumeStream with a cursor. If retention overtakes the stream, it goes on at
// the lowest offset.
func (s *Server) streamCursor(stream grpc.ServerStream, req *logv1.TopicConsumeRequest) error {
	if err := cmp.Or(record.CheckCursorFields(req, true), record.CheckStreamRead(req.GetLinearizable())); err != nil {
		return err
	}
	return s.withCursorHold(stream, req, func(ctx context.Context, snd *sender, h *dispatch.Hold) (err error) {
		q := readCall{nodeProgress: s.progress, by: callerOf(ctx), name: h.At.Topic, id: h.Topic.ID, topic: h.Topic, offset: h.At.Offset}
		done := h.At
		done.Offset -= record.Offset(h.Skipped)
		respond := responder{extra: record.MaxDone, encode: func(to, rec []byte, offset record.Offset) []byte {
			skipped := uint64(offset - done.Offset)
			done.Offset = offset + 1
			return record.AppendDone(record.AppendConsumeResponse(to, rec, offset), &done, skipped)
		}}
		for err == nil && ctx.Err() == nil {
			err = s.sendNextRecords(ctx, snd, &q, respond)
			if e, ok := errors.AsType[*commitlog.OutOfRangeError](err); ok && uint64(q.offset) < e.Lowest {
				q.offset, err = record.Offset(e.Lowest), nil
			}
		}
		return q.translateError(err)
	})
}
