package consume

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/internal/burst"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/session"
	"github.com/logd-io/logd/pkg/record"
)

// tail is the ConsumeStream of one client. Only its handler's goroutine uses it.
type tail struct {
	hub     *hub
	feed    *feed // the feed that it reads; nil: none now; guarded by hub.mu
	own     bool  // the feed was started for this tail; guarded by hub.mu
	down    grpc.ServerStream
	session *session.Session
	cursor  record.Offset   // the offset that the client gets next
	started bool            // a record has been delivered
	by      string          // the node that the latest record came from
	span    trace.Span      // of the stream; nil: none is recorded
	asked   record.Position // the session's position at the start
	doubts  bool            // a node reported the cursor as beyond the topic's end; see tail.need
	shown   record.Position // the position after the last record that was delivered
	alone   bool            // the tail must not join an existing feed; cleared when a record is delivered

	hold    *hold  // nil unless the client names a cursor
	skipped uint64 // with a hold: the unread records that retention dropped just before the next record
}

// ConsumeStream answers Log.ConsumeStream.
func (svc *Service) ConsumeStream(req *logv1.ConsumeRequest, down grpc.ServerStream) error {
	return svc.stream(svc.listenerTopic(), record.Offset(req.GetOffset()), nil, req.GetLinearizable(), down)
}

// TopicConsumeStream answers Topics.ConsumeStream.
func (svc *Service) TopicConsumeStream(req *logv1.TopicConsumeRequest, down grpc.ServerStream) error {
	of, err := topicOfRead(req, true)
	if err != nil {
		return err
	}
	return svc.stream(of, record.Offset(req.GetOffset()), svc.askedHold(req), req.GetLinearizable(), down)
}

// stream delivers records from the asked offset on for as long as the client listens,
// whichever nodes they come from. If h is not nil, it says where the stream begins.
func (svc *Service) stream(of topic, offset record.Offset, h *hold, linear bool, down grpc.ServerStream) error {
	ctx := down.Context()
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return err
	}
	if linear {
		return apierr.Invalid{Field: "linearizable", Why: "is for a single read, not for a stream"}
	}
	s, named, err := svc.sessions.Of(ctx, principal)
	if err != nil {
		return err
	}
	sent, ok, err := svc.sessions.Sent(ctx)
	if err != nil {
		return err
	}
	// A stream waits for each offset to exist, so it cannot show an older log. Only unary reads need the leader's
	// position for an unknown session. AskAhead fetches that position for them in advance.
	if svc.cfg.AskAhead && s == svc.sessions.Shared() && !s.IsKnown() {
		svc.learnShared(of, principal)
	}
	asked := max(s.Position(), sent)
	if err := down.SendHeader(svc.sessions.Metadata(asked)); err != nil {
		return err
	}
	t := &tail{down: down, session: s, cursor: offset, asked: asked, hold: h, span: svc.relay.Span(ctx)}
	err = t.run(ctx, svc, hubKey{principal, routingKey(ctx), of})
	if named && ok && t.started && t.shown >= sent {
		s.Learn(sent) // a delivered record proves that the position exists
	}
	if md := svc.sessions.Metadata(max(s.Position(), asked)); md != nil {
		down.SetTrailer(md)
	}
	return err
}

func (t *tail) run(ctx context.Context, svc *Service, key hubKey) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(svc.relay.Draining(), func() { cancel(apierr.Draining{}) })
	defer stop()
	if t.hold != nil {
		if err := t.beginAtHold(ctx, cancel, &key); err != nil {
			return t.endOf(ctx, err)
		}
	} else if key.topic.isNamed() && key.topic.id == 0 {
		if err := svc.identify(ctx, t, &key); err != nil {
			return t.endOf(ctx, err)
		}
	}
	t.hub = svc.fanout.enter(key)
	defer svc.fanout.leave(t.hub)
	defer t.hub.detach(t)
	rates, principal := svc.relay.Rates, key.principal
	for {
		if _, err := rates.WaitRead(ctx, principal, 0); err != nil {
			return t.endOf(ctx, err)
		}
		c, err := t.hub.next(ctx, t)
		if err != nil {
			if t.skip(err) {
				continue
			}
			return t.endOf(ctx, err)
		}
		msgs := c.from(t.cursor)
		rates.HasStreamed(principal, msgs.Bytes())
		t.noteSource(c)
		c.release()
		if err := t.deliver(ctx, msgs); err != nil {
			return err
		}
	}
}

// noteSource notes the node and the position of c, whose records the client gets next.
func (t *tail) noteSource(c *chunk) {
	if c.by != t.by {
		t.by = c.by
		relay.NoteServed(t.down.Context(), c.by)
	}
	// The session advances before the records are sent: as soon as the client has one, it may
	// read through any connection.
	t.session.Advance(c.shown)
	t.shown = c.shown
}

// deliver sends msgs, which begin at the cursor, and frees them.
func (t *tail) deliver(ctx context.Context, msgs burst.Messages) error {
	defer msgs.Free()
	if t.hold != nil {
		return t.deliverWithDone(ctx, msgs)
	}
	return burst.Send(ctx, msgs, t.send)
}

// send sends the next record, or a burst of them.
func (t *tail) send(m any) error {
	if err := t.down.SendMsg(m); err != nil {
		return err
	}
	t.cursor += record.Offset(burst.CountOf(m))
	t.started, t.alone = true, false
	return nil
}

// need returns the position that a node must have reached to serve a fetch for t. Requiring the session's position
// would delay records that a slow follower already has. So it is required only after a node has reported that the
// records do not exist, and only until the first record is delivered.
func (t *tail) need() record.Position {
	if t.doubts && !t.started {
		return t.asked
	}
	return t.shown
}

// endOf returns the error that the client gets when its stream ends with err.
func (t *tail) endOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return endOf(ctx, context.Cause(ctx))
	}
	var end apierr.OutOfRange
	var unknown apierr.PositionUnknown
	if t.started && (errors.As(err, &unknown) || errors.As(err, &end) && end.Next < uint64(t.cursor)) {
		return apierr.ResumeFailed{Offset: uint64(t.cursor)} // the log has lost what was delivered
	}
	return err
}

// endOf returns the error that a client gets when cause has ended its stream.
func endOf(ctx context.Context, cause error) error {
	if _, ok := status.FromError(cause); ok && cause != nil {
		return cause
	}
	if cause == nil {
		cause = ctx.Err()
	}
	return status.FromContextError(cause).Err()
}
