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

// ownershipFor returns the ownership that the stream of req needs, or nil if req names no cursor.
func (svc *Service) ownershipFor(req *logv1.TopicConsumeRequest) *ownership {
	if req.GetCursor() == "" {
		return nil
	}
	row, _ := record.ResolveTopic(req.GetTopic()) // tokens name partition 0 without its number
	return &ownership{
		relay: svc.relay, name: record.Consumer{Topic: row, Name: req.GetCursor()},
		asked: req, grantChanged: make(chan struct{}, 1),
	}
}

// beginAtCursor waits until the leader grants t's ownership, and moves t to the start offset in the leader's response. It sets
// the topic's id in key. When the ownership ends, it calls the given cancel function with the reason.
func (t *tail) beginAtCursor(ctx context.Context, cancel context.CancelCauseFunc, key *hubKey) error {
	own, principal := t.ownership, key.principal
	if !own.relay.Go(func() { cancel(own.keep(ctx, principal)) }) {
		return apierr.Draining{}
	}
	if err := own.await(ctx); err != nil {
		return err
	}
	t.cursor = record.Offset(own.start.GetOffset())
	t.skipped = own.start.GetSkipped()
	t.startPosition = max(t.startPosition, record.Position(own.start.GetPosition()))
	clean := own.start.GetCleanOffset()
	t.clean = record.CleanSince(&clean)
	if uint64(t.cursor) < clean {
		// A node that has compacted less could deliver a record whose tombstone this tail will never see (K2).
		key.minClean = record.Offset(clean)
	}
	if key.topic.isNamed() {
		// The cursor's offset belongs to this topic, not to a later one of the same name.
		key.topic.id = own.start.GetTopicId()
	}
	return nil
}

// skipToLowest moves a tail with a named cursor to the topic's lowest offset, if err says that retention has overtaken
// it. It returns whether it did.
func (t *tail) skipToLowest(err error) bool {
	outside, ok := errors.AsType[apierr.OutOfRange](err)
	// A plain stream cannot report skipped records, so it must end with the error instead (X27).
	if t.ownership == nil || !ok || outside.Lowest <= uint64(t.cursor) {
		return false
	}
	t.skipped += outside.Lowest - uint64(t.cursor)
	t.cursor = record.Offset(outside.Lowest)
	return true
}

// deliverWithDone sends each message with its done token, which the client uses to commit the record. Before each
// message it waits until t's ownership allows delivery.
func (t *tail) deliverWithDone(ctx context.Context, msgs burst.Messages) error {
	for response := range msgs.All() {
		if err := t.ownership.await(ctx); err != nil {
			response.Free()
			return t.clientError(ctx, err)
		}
		if err := t.send(burst.Extend(response, t.takeDone())); err != nil {
			return err
		}
	}
	return nil
}

// takeDone returns the encoded fields to append to the next record of a tail with a named cursor: the done token and the number
// of skipped records. It resets that number.
func (t *tail) takeDone() mem.Buffer {
	done := t.ownership.mark(t.cursor + 1)
	if t.appended != 0 && t.ownership.granted.Load().hasChecks {
		done.Epoch ^= record.CheckOf(t.appended)
	}
	fields := record.AppendDone(make([]byte, 0, 64), &done, t.skipped)
	t.skipped = 0
	return mem.SliceBuffer(fields)
}
