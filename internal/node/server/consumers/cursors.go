package consumers

import (
	"cmp"
	"context"
	"math"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/cursorstream"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// cursorRequest is a request that names a cursor.
type cursorRequest interface {
	GetTopic() string
	GetCursor() string
}

func cursorOf(req cursorRequest) target {
	return targetOf(record.Consumer{Topic: req.GetTopic(), Name: req.GetCursor()})
}

// ConsumeCursor handles a Topics.Consume with a cursor.
func (s *Service) ConsumeCursor(ctx context.Context, req *logv1.TopicConsumeRequest) (*call.Frame, error) {
	if err := record.CheckCursorFields(req, false); err != nil {
		return nil, err
	}
	name := cursorOf(req)
	// Any read may create or move the cursor, so it needs the permission to commit.
	by, err := s.permitWhole(ctx, name, authz.Read, authz.Commit)
	if err != nil {
		return nil, err
	}
	ask := dispatch.CursorAsk{
		CursorScope: call.CursorScopeOf(req.GetTopic(), req.GetCursor()), Done: req.GetDone(),
		MaxRecords: int(min(req.GetMaxRecords(), math.MaxInt32)), Patience: call.Millis(req.GetTakeOverAfterMs()),
	}
	if by.Identity.Role == tlsconf.RoleProxy {
		ids := metadata.ValueFromIncomingContext(ctx, record.MetadataReader)
		if len(ids) == 0 { // it could not parse a token for several partitions
			return nil, protocol.TooOld("this proxy")
		}
		reader, _ := strconv.ParseUint(ids[0], 10, 32) // 0 gets a random id
		ask.Reader = uint32(reader)
		ask.MayDelegate = metadata.ValueFromIncomingContext(ctx, record.MetadataBatchStart) != nil
	}
	return s.longPoll(ctx, by, req.GetWaitMs(), func(ctx context.Context, wait time.Duration) (pollResult, error) {
		ask.Wait = wait
		step, err := s.Replica.Consumers().Next(ctx, dispatchCaller(by, name), ask)
		if err != nil {
			return pollResult{}, call.RefuseCursorRead(s.Catalog, name.askedTopic, err)
		}
		if step.IsDelegated {
			start := metadata.MD{record.MetadataBatchStart: {step.Done.Token(), strconv.FormatUint(step.Index, 10)}}
			return pollResult{position: step.LogEnd}, grpc.SetTrailer(ctx, start)
		}
		response, size, err := call.EncodeCursorBatch(ctx, req, &step.CursorBatch)
		if err == nil && step.IsStandby {
			response, err = proto.MarshalOptions{}.MarshalAppend(response, &logv1.ConsumeResponse{Standby: true})
		}
		return pollResult{response, size, step.LogEnd}, err
	})
}

// Commit moves a cursor forward, and returns when that is durable.
func (s *Service) Commit(ctx context.Context, req *logv1.CommitRequest) (*logv1.CommitResponse, error) {
	if _, err := s.permitWhole(ctx, cursorOf(req)); err != nil {
		return nil, err
	}
	return &logv1.CommitResponse{}, s.Replica.Consumers().Commit(ctx, call.CursorScopeOf(req.GetTopic(), req.GetCursor()), req.GetDone())
}

// RewindCursor puts a cursor at an offset, or in all partitions at a time.
func (s *Service) RewindCursor(ctx context.Context, req *logv1.RewindCursorRequest) (*logv1.Cursor, error) {
	c, err := s.rewind(ctx, cursorOf(req), &req.Offset, req.Time, req.GetOffsets())
	if err != nil {
		return nil, err
	}
	return c.asCursor(), nil
}

// DeleteCursor deletes a cursor.
func (s *Service) DeleteCursor(ctx context.Context, req *logv1.DeleteCursorRequest) (*logv1.DeleteCursorResponse, error) {
	_, err := s.changeConsumer(ctx, cursorOf(req), dispatch.Change{Op: entry.Remove})
	return &logv1.DeleteCursorResponse{}, err
}

// ListCursors returns a page of cursors.
func (s *Service) ListCursors(ctx context.Context, req *logv1.ListConsumersRequest) (*logv1.ListCursorsResponse, error) {
	var page []*logv1.Cursor
	more, err := s.listConsumers(ctx, req, false, func(c consumerState) { page = append(page, c.asCursor()) })
	return &logv1.ListCursorsResponse{Cursors: page, More: more}, err
}

func (c consumerState) asCursor() *logv1.Cursor {
	next := c.Next
	if len(c.partitions) > 0 {
		next = 0
	}
	for _, p := range c.partitions {
		next += p.Next
	}
	return &logv1.Cursor{
		Topic: c.shownTopic, Name: c.Name, Next: uint64(next), Lag: c.lag.Records, LagMs: uint64(c.lag.Age.Milliseconds()), Owned: c.Owned,
		Partitions: uint32(len(c.partitions)), Held: c.lag.Held, Standbys: uint32(c.Standbys),
	}
}

// ownershipRequest is a request for a stream of a cursor.
type ownershipRequest interface {
	cursorRequest
	GetDone() string
	GetExclusive() bool
	GetTakeOver() bool
	GetTakeOverAfterMs() uint32
}

// acquire blocks until the stream may deliver. A stream that asks for all partitions is always exclusive.
func (s *Service) acquire(ctx context.Context, by call.Caller, req ownershipRequest, asksForAll, readsAll bool) (*dispatch.Hold, error) {
	d := s.Replica.Consumers()
	name := cursorOf(req)
	caller := dispatchCaller(by, name)
	patience := dispatch.Forever
	switch {
	case req.GetTakeOver():
		patience = 0
	case req.GetTakeOverAfterMs() != 0:
		patience = call.Millis(req.GetTakeOverAfterMs())
	case !req.GetExclusive() && !asksForAll:
		return d.Hold(ctx, caller, name.Consumer, req.GetDone(), false)
	}
	return d.TakeOver(ctx, caller, catalog.CursorScope{Consumer: name.Consumer, IsWhole: readsAll}, req.GetDone(), patience)
}

// withOwnership acquires a cursor and runs the callback as a reading stream (see call.Supervisor.ServeRead). When the
// ownership ends, the callback's context is cancelled and the cursor is released at once, even if the callback is
// stuck in a send.
func (s *Service) withOwnership(stream grpc.ServerStream, req ownershipRequest, asksForAll bool, work func(context.Context, *call.Sender, *dispatch.Hold) error) error {
	permit := s.permitConsumer
	readsAll := asksForAll && cursorOf(req).isBare()
	if readsAll {
		permit = s.permitWhole
	}
	by, err := permit(stream.Context(), cursorOf(req), authz.Read, authz.Commit)
	if err != nil {
		return err
	}
	return s.Streams.ServeRead(by.WrapStream(stream), func(ctx context.Context, snd *call.Sender) error {
		ownership, err := s.acquire(ctx, by, req, asksForAll, readsAll)
		if err != nil {
			return call.RefuseCursorRead(s.Catalog, req.GetTopic(), err)
		}
		owned, cancel := context.WithCancelCause(ctx)
		defer cancel(call.ErrEnded)
		s.Streams.Go(func() {
			defer ownership.Release()
			cancel(ownership.Wait(owned))
		})
		err = work(owned, snd, ownership)
		// The callback sees only a cancellation. The client must learn that the cursor has moved or has another owner.
		return cmp.Or(context.Cause(owned), err)
	})
}

// HoldCursor handles Node.HoldCursor.
func (s *Service) HoldCursor(stream grpc.ServerStream) error {
	var req nodev1.HoldCursorRequest
	if err := call.ReceiveRequest(stream, &req); err != nil {
		return err
	}
	return s.withOwnership(stream, &req, req.GetAllPartitions(), func(ctx context.Context, snd *call.Sender, h *dispatch.Hold) error {
		start := &nodev1.HoldCursorResponse{
			TopicId: h.Topic.ID, Epoch: h.At.Epoch, Offset: uint64(h.At.Offset), Skipped: h.Skipped, Position: uint64(h.Topic.Position),
			CleanOffset: uint64(h.Clean),
		}
		if h.Cursor.IsWhole {
			start.Partitions = uint32(len(h.Cursor.Partitions))
			start.Bookmark = h.Start.Token()
			start.Index = h.Cursor.Index
		}
		if err := snd.Send(start); err != nil {
			return err
		}
		// The proxy reads the records elsewhere. Returning would release the cursor while it still delivers them.
		<-ctx.Done()
		return nil
	})
}

// StreamCursor handles a Topics.ConsumeStream with a cursor.
func (s *Service) StreamCursor(req *logv1.TopicConsumeRequest, stream grpc.ServerStream) error {
	readsAll, err := cursorstream.Check(req)
	if err != nil {
		return err
	}
	return s.withOwnership(stream, req, readsAll, func(ctx context.Context, snd *call.Sender, h *dispatch.Hold) error {
		return s.SendCursor(ctx, snd, h, req)
	})
}
