package consumers

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/largerecord"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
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
	return s.longPoll(ctx, by, req.GetWaitMs(), func(ctx context.Context, wait time.Duration) (pollResult, error) {
		step, isWhole, err := s.nextStep(ctx, by, req, wait)
		_, partition, _ := record.SplitPartition(step.Done.Topic)
		if missed, ok := errors.AsType[*dispatch.MissedError](err); ok {
			topic := name.askedTopic
			if isWhole {
				topic = record.PartitionName(topic, partition)
			}
			return pollResult{}, apierr.TombstonesMissed{Topic: topic, Offset: uint64(missed.Offset)}
		}
		if revived, ok := errors.AsType[*catalog.RevivedKeyError](err); ok {
			return pollResult{}, apierr.Partitioned{Topic: revived.Topic, Partitions: uint32(revived.Partitions), Why: revived.Error()}
		}
		if errors.Is(err, catalog.ErrNotIndexed) { // the check for revived keys needs the index
			return pollResult{}, apierr.NotRead{Why: call.ExplainLookup(name.askedTopic, err)}
		}
		if err != nil {
			return pollResult{}, err
		}
		if record.IsTombstone(step.Record) && by.Identity.Role == tlsconf.RoleProxy && !req.GetWithHoles() {
			return pollResult{}, protocol.TooOld("this proxy") // its client would take the tombstone for an empty value
		}
		if err := largerecord.Check(largeLimit(ctx), step.Done.Topic, step.Done.Offset-1, len(step.Record)); err != nil {
			return pollResult{}, err
		}
		step.Times.IsWanted = req.GetWithTimes()
		response := cursorResponse(&step)
		if isWhole && (step.Found || step.Skipped > 0) {
			ofPartition := &logv1.ConsumeResponse{Partition: new(uint32(partition)), BatchEnd: uint64(step.BatchEnd)}
			response, err = proto.MarshalOptions{}.MarshalAppend(response, ofPartition)
		}
		return pollResult{response, len(step.Record), step.Position}, err
	})
}

// nextStep returns a cursor's next record, and whether it was chosen among several partitions.
func (s *Service) nextStep(ctx context.Context, by call.Caller, req *logv1.TopicConsumeRequest, wait time.Duration) (_ dispatch.Step, isWhole bool, _ error) {
	name := cursorOf(req)
	caller := dispatchCaller(by, name)
	inOne, _ := by.ForPartition(name.askedTopic)
	if inOne.CheckPartition() == nil && name.cursorOfToken(req.GetDone()) == name.Consumer {
		deadline := time.Now().Add(wait)
		untilGrown := ctx
		if wait > 0 {
			var release context.CancelFunc
			untilGrown, release = inOne.UntilPartitioned(ctx)
			defer release()
		}
		step, err := s.Replica.Consumers().Next(untilGrown, caller, name.Consumer, req.GetDone(), wait)
		// The topic may have grown during the wait, or a new leader may only now have applied its growth.
		if inOne.CheckPartition() == nil {
			return step, false, err
		}
		wait = max(0, time.Until(deadline))
	}
	step, err := s.Replica.Consumers().NextOfAll(ctx, caller, name.Consumer, req.GetDone(), wait)
	return step, true, err
}

// cursorOfToken returns the cursor to which a done token must belong. A bare name accepts that of any partition.
func (t target) cursorOfToken(done string) record.Consumer {
	if t.isBare() {
		return dispatch.CursorOfToken(t.Consumer, done)
	}
	return t.Consumer
}

// cursorResponse returns a ConsumeResponse with any record and its done token. The token's offset is one past the
// record's.
func cursorResponse(step *dispatch.Step) []byte {
	if !step.Found {
		return record.AppendDone(nil, &step.Done, step.Skipped)
	}
	offset := step.Done.Offset - 1
	b := make([]byte, 0, step.Times.ConsumeResponseSize(len(step.Record), offset)+len(step.Done.Topic)+len(step.Done.Name)+responseOverhead)
	b = record.AppendDone(step.Times.AppendConsumeResponse(b, step.Record, offset), &step.Done, step.Skipped)
	if step.BatchTokens {
		b = record.AppendBatchTokens(b)
	}
	return b
}

// Commit moves a cursor forward, and returns when that is durable.
func (s *Service) Commit(ctx context.Context, req *logv1.CommitRequest) (*logv1.CommitResponse, error) {
	name := cursorOf(req)
	if _, err := s.permitWhole(ctx, name); err != nil {
		return nil, err
	}
	return &logv1.CommitResponse{}, s.Replica.Consumers().Commit(ctx, name.cursorOfToken(req.GetDone()), req.GetDone())
}

// RewindCursor puts a cursor at an offset, or in all partitions at a time.
func (s *Service) RewindCursor(ctx context.Context, req *logv1.RewindCursorRequest) (*logv1.Cursor, error) {
	change := dispatch.Change{Op: entry.Rewind, Time: req.Time}
	if req.Time == nil {
		change.Offset = new(record.Offset(req.GetOffset()))
	}
	c, err := s.changeConsumer(ctx, cursorOf(req), change)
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
		Partitions: uint32(len(c.partitions)), Held: c.lag.Held,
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

// acquire blocks until the stream may deliver.
func (s *Service) acquire(ctx context.Context, by call.Caller, req ownershipRequest) (*dispatch.Hold, error) {
	d := s.Replica.Consumers()
	name := cursorOf(req)
	caller := dispatchCaller(by, name)
	switch {
	case req.GetTakeOver():
		return d.TakeOver(ctx, caller, name.Consumer, req.GetDone(), 0)
	case req.GetTakeOverAfterMs() != 0:
		return d.TakeOver(ctx, caller, name.Consumer, req.GetDone(), call.Millis(req.GetTakeOverAfterMs()))
	}
	return d.Hold(ctx, caller, name.Consumer, req.GetDone(), req.GetExclusive())
}

// withOwnership acquires a cursor and runs the callback as a reading stream (see call.Supervisor.ServeRead). When the
// ownership ends, the callback's context is cancelled and the cursor is released at once, even if the callback is
// stuck in a send.
func (s *Service) withOwnership(stream grpc.ServerStream, req ownershipRequest, work func(context.Context, *call.Sender, *dispatch.Hold) error) error {
	by, err := s.permitConsumer(stream.Context(), cursorOf(req), authz.Read, authz.Commit)
	if err != nil {
		return err
	}
	return s.Streams.ServeRead(by.WrapStream(stream), func(ctx context.Context, snd *call.Sender) error {
		ownership, err := s.acquire(ctx, by, req)
		if err != nil {
			return err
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
	return s.withOwnership(stream, &req, func(ctx context.Context, snd *call.Sender, h *dispatch.Hold) error {
		err := snd.Send(&nodev1.HoldCursorResponse{
			TopicId: h.Topic.ID, Epoch: h.At.Epoch, Offset: uint64(h.At.Offset), Skipped: h.Skipped, Position: uint64(h.Topic.Position),
			RecordChecks: true, CleanOffset: uint64(h.Clean),
		})
		if err != nil {
			return err
		}
		// The proxy reads the records elsewhere. Returning would release the cursor while it still delivers them.
		<-ctx.Done()
		return nil
	})
}

// StreamCursor handles a Topics.ConsumeStream with a cursor.
func (s *Service) StreamCursor(req *logv1.TopicConsumeRequest, stream grpc.ServerStream) error {
	if err := cmp.Or(record.CheckCursorFields(req, true), record.CheckStreamRead(req.GetLinearizable())); err != nil {
		return err
	}
	return s.withOwnership(stream, req, func(ctx context.Context, snd *call.Sender, h *dispatch.Hold) error {
		return s.SendCursor(ctx, snd, h, req)
	})
}
