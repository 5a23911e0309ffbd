package consume

import (
	"context"
	"errors"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/cursorstream"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// ownershipFor returns the ownership that the stream of req needs, or nil if req names no cursor.
func (svc *Service) ownershipFor(req *logv1.TopicConsumeRequest) (*ownership, error) {
	if req.GetCursor() == "" {
		return nil, nil
	}
	readsAll, err := cursorstream.Check(req)
	if err != nil {
		return nil, recorderr.ToAPI(err)
	}
	row, _ := record.ResolveTopic(req.GetTopic()) // tokens name partition 0 without its number
	return &ownership{
		relay: svc.relay, name: record.Consumer{Topic: row, Name: req.GetCursor()},
		asked: req, readsAll: readsAll, grantChanged: make(chan struct{}, 1),
	}, nil
}

// serveCursor is serve for a tail with a named cursor. A topic with one partition is read through a shared feed, until it grows.
func (t *tail) serveCursor(ctx context.Context, cancel context.CancelCauseFunc, svc *Service, key hubKey) error {
	own := t.ownership
	if err := t.beginAtCursor(ctx, cancel, &key); err != nil {
		return t.clientError(ctx, err)
	}
	if own.isExclusive() { // a standby may be waiting for this stream to end
		defer netlimit.Watch(ctx)()
	}
	own.bookmark = own.start.GetBookmark()
	if own.start.GetPartitions() <= 1 {
		err := t.run(ctx, svc, key)
		if own.bookmark == "" || apierr.ReasonOf(err) != apierr.ReasonPartitioned {
			return err
		}
		// The node counts the skipped records again, since the client has yet to hear of them.
		after := own.mark(t.cursor - record.Offset(t.skipped))
		after.Whole.IsSet = true
		own.bookmark = after.Token()
	}
	return t.relayWhole(ctx, svc, key, nil)
}

// beginAtCursor waits until the leader grants t's ownership, and moves t to the start offset in the leader's response. It sets
// the topic's id in key. When the ownership ends, it calls the given cancel function with the reason.
func (t *tail) beginAtCursor(ctx context.Context, cancel context.CancelCauseFunc, key *hubKey) error {
	own, principal := t.ownership, key.principal
	if !own.relay.Go(func() { cancel(own.keep(ctx, principal)) }) {
		return relay.ErrStopping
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

// deliverWithDone sends each message of c with its done token, which the client uses to commit the record. Before each
// message it waits until t's ownership allows delivery.
func (t *tail) deliverWithDone(ctx context.Context, c *chunk, msgs burst.Messages) error {
	for response := range msgs.All() {
		if err := t.ownership.await(ctx); err != nil {
			response.Free()
			return t.clientError(ctx, err)
		}
		if err := t.send(burst.Extend(response, t.takeDone(c))); err != nil {
			return err
		}
	}
	return nil
}

// takeDone returns the encoded fields to append to the next record of a tail with a named cursor: the done token and the number
// of skipped records. It resets that number.
func (t *tail) takeDone(c *chunk) mem.Buffer {
	done := t.markOf(c, t.cursor)
	fields := record.AppendDone(make([]byte, 0, 64), &done, t.skipped)
	t.skipped = 0
	return mem.SliceBuffer(fields)
}

// takeDoneTokens is takeDone for one response with the records of c from the cursor on.
func (t *tail) takeDoneTokens(c *chunk) mem.Buffer {
	const besideNames = 36 // the tag, the length, two numbers and the separators
	name := t.ownership.name
	buf := buffers.Pool.Get(int(c.next-t.cursor)*(len(name.Topic)+len(name.Name)+besideNames) + record.MaxOffsetField)
	fields := (*buf)[:0]
	for at := t.cursor; at < c.next; at++ {
		done := t.markOf(c, at)
		fields = record.AppendBatchedDone(fields, &done, t.skipped)
		t.skipped = 0
	}
	*buf = fields
	return t.hub.account.Share(buf)
}

// markOf returns the mark that commits an offset of c.
func (t *tail) markOf(c *chunk, offset record.Offset) record.Mark {
	done := t.ownership.mark(offset + 1)
	if appended := c.appendTime(offset); appended != 0 {
		done.Epoch ^= record.CheckOf(appended)
	}
	return done
}
