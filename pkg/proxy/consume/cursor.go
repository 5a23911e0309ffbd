package consume

import (
	"context"
	"errors"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/rpc/burst"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

// holdFor returns the hold that the stream of req needs, or nil if req names no cursor.
func (svc *Service) holdFor(req *logv1.TopicConsumeRequest) *hold {
	if req.GetCursor() == "" {
		return nil
	}
	return &hold{
		relay: svc.relay, name: record.Consumer{Topic: req.GetTopic(), Name: req.GetCursor()},
		asked: req, grantChanged: make(chan struct{}, 1),
	}
}

// beginAtHold waits until the leader grants t's hold, and moves t to the start offset in the leader's answer. It sets
// the topic's id in key. When the hold ends, it calls the given cancel function with the reason.
func (t *tail) beginAtHold(ctx context.Context, cancel context.CancelCauseFunc, key *hubKey) error {
	h, principal := t.hold, key.principal
	if !h.relay.Go(func() { cancel(h.keep(ctx, principal)) }) {
		return apierr.Draining{}
	}
	if err := h.await(ctx); err != nil {
		return err
	}
	t.cursor, t.skipped = record.Offset(h.start.GetOffset()), h.start.GetSkipped()
	t.startPosition = max(t.startPosition, record.Position(h.start.GetPosition()))
	clean := h.start.GetCleanOffset()
	t.clean = record.CleanSince(&clean)
	if uint64(t.cursor) < clean {
		key.minClean = record.Offset(clean)
	}
	if key.topic.isNamed() {
		key.topic.id = h.start.GetTopicId()
	}
	return nil
}

// skipToLowest moves a tail with a hold to the topic's lowest offset, if err says that retention has overtaken
// it. It returns whether it did.
func (t *tail) skipToLowest(err error) bool {
	outside, ok := errors.AsType[apierr.OutOfRange](err)
	if t.hold == nil || !ok || outside.Lowest <= uint64(t.cursor) {
		return false
	}
	t.skipped += outside.Lowest - uint64(t.cursor)
	t.cursor = record.Offset(outside.Lowest)
	return true
}

// deliverWithDone sends each message with its done token, which the client uses to commit the record. Before each
// message it waits until t's hold allows delivery.
func (t *tail) deliverWithDone(ctx context.Context, msgs burst.Messages) error {
	for response := range msgs.All() {
		if err := t.hold.await(ctx); err != nil {
			response.Free()
			return t.clientError(ctx, err)
		}
		if err := t.send(burst.Extend(response, t.takeDone())); err != nil {
			return err
		}
	}
	return nil
}

// takeDone returns the encoded fields to append to the next record of a tail with a hold: the done token and the number
// of skipped records. It resets that number.
func (t *tail) takeDone() mem.Buffer {
	done := t.hold.mark(t.cursor + 1)
	if t.appended != 0 && t.hold.granted.Load().hasChecks {
		done.Epoch ^= record.CheckOf(t.appended)
	}
	fields := record.AppendDone(make([]byte, 0, 64), &done, t.skipped)
	t.skipped = 0
	return mem.SliceBuffer(fields)
}
