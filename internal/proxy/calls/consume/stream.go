package consume

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/wire/batched"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// tail is the ConsumeStream of one client. Only its handler's goroutine uses it.
type tail struct {
	hub           *hub
	feed          *feed // the feed that it reads; nil: none now; guarded by hub.mu
	ownsFeed      bool  // the feed was started for this tail; guarded by hub.mu
	downstream    grpc.ServerStream
	session       *session.Session
	cursor        record.Offset   // the offset that the client gets next
	started       bool            // a record has been delivered
	servedBy      string          // the node that the latest record came from
	span          trace.Span      // the span of the stream; nil: none is recorded
	startPosition record.Position // the session's position at the start
	sawBeyondEnd  bool            // a node reported the cursor as beyond the topic's end; see tail.minPosition
	seenPosition  record.Position // the position after the last record that was delivered
	needsOwnFeed  bool            // the tail must not join an existing feed; cleared when a record is delivered
	clean         record.CleanOffset
	page          pageLimit
	withHoles     bool        // the client wants to hear of holes
	pace          *burst.Pace // nil unless the client takes large responses

	ownership *ownership // nil unless the client names a cursor
	skipped   uint64     // with a named cursor: the unread records that retention dropped just before the next record
}

// ConsumeStream handles Log.ConsumeStream.
func (svc *Service) ConsumeStream(req *logv1.ConsumeRequest, downstream grpc.ServerStream) error {
	return svc.stream(svc.listenerTopic(), req, record.CleanSince(req.CleanOffset), nil, downstream)
}

// TopicConsumeStream handles Topics.ConsumeStream.
func (svc *Service) TopicConsumeStream(req *logv1.TopicConsumeRequest, downstream grpc.ServerStream) error {
	source, err := topicOfRead(req, true)
	if err != nil {
		return err
	}
	own, err := svc.ownershipFor(req)
	if err != nil {
		return err
	}
	return svc.stream(source, req, record.CleanSince(req.CleanOffset), own, downstream)
}

// stream delivers records from the asked offset on for as long as the client listens,
// whichever nodes they come from. If own is not nil, it says where the stream begins.
func (svc *Service) stream(source topic, req request, clean record.CleanOffset, own *ownership, downstream grpc.ServerStream) error {
	ctx := downstream.Context()
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return err
	}
	if err := record.CheckStreamRead(req.GetLinearizable()); err != nil {
		return recorderr.ToAPI(err)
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
	// position for an unknown session. PrefetchPosition fetches that position for them in advance.
	if svc.cfg.PrefetchPosition && s == svc.sessions.Shared() && !s.IsKnown() {
		svc.learnShared(source, principal)
	}
	startPosition := max(s.Position(), sent)
	if err := downstream.SendHeader(svc.sessions.Metadata(startPosition)); err != nil {
		return err
	}
	t := &tail{downstream: downstream, session: s, startPosition: startPosition, ownership: own, span: svc.relay.Span(ctx)}
	t.cursor = record.Offset(req.GetOffset())
	t.clean = clean
	t.withHoles = req.GetWithHoles()
	t.page.maxRecords = int(req.GetMaxRecords())
	key := hubKey{principal: principal, routing: routingKey(ctx), topic: source, withTimes: req.GetWithTimes(), withBatches: req.GetWithBatches()}
	// A cursor gets no frames, since its tokens for a frame of small records would be many times larger than the frame.
	key.withCompressed = key.withBatches && req.GetWithCompressed() && own == nil
	key.withStamps = key.withCompressed && req.GetWithStamps()
	if key.withBatches && req.GetWithLargeBatches() {
		t.pace = new(burst.Pace)
	}
	err = t.serve(ctx, svc, key, req)
	hasReachedSent := ok && t.started && t.seenPosition >= sent
	if named && hasReachedSent {
		s.Learn(sent) // a delivered record proves that the position exists
	}
	if md := svc.sessions.Metadata(max(s.Position(), startPosition)); md != nil {
		downstream.SetTrailer(md)
	}
	return err
}

// serve reads one partition through a shared feed, or relays a stream of all. A naive client, which begins at offset 0 and
// knows nothing of holes, changes from the first to the second when the topic turns out to have several partitions.
func (t *tail) serve(ctx context.Context, svc *Service, key hubKey, req request) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(svc.relay.Draining(), func() { cancel(relay.ErrStopping) })
	defer stop()
	if t.ownership != nil {
		return t.serveCursor(ctx, cancel, svc, key)
	}
	if all := req.GetAllPartitions(); all != nil {
		return t.relayRange(ctx, svc, key, all)
	}
	isNaive := t.cursor == 0 && !t.withHoles && t.clean.Lowest() == nil
	err := t.run(ctx, svc, key)
	info, _ := apierr.From(err)
	refusal, isPartitioned := errors.AsType[apierr.Partitioned](info.Err())
	switch {
	case !isPartitioned || t.withHoles:
		return err
	case !isNaive:
		return recorderr.AmbiguousOffset(refusal, recorderr.ResumeStream)
	}
	if t.hub != nil {
		key.topic = t.hub.key.topic // it has the topic's id
	}
	return t.relayWhole(ctx, svc, key, nil)
}

// run delivers the records of one partition.
func (t *tail) run(ctx context.Context, svc *Service, key hubKey) error {
	if key.topic.isNamed() && key.topic.id == 0 {
		if err := svc.resolveTopicID(ctx, t, &key); err != nil {
			return t.clientError(ctx, err)
		}
	}
	t.hub = svc.fanout.enter(key)
	defer t.leaveHub()
	for !t.page.isFull() {
		if _, err := svc.relay.Rates.WaitRead(ctx, key.principal, 0); err != nil {
			return t.clientError(ctx, err)
		}
		if t.pace.IsFast() != key.isFast {
			key.isFast = !key.isFast
			t.leaveHub()
			t.hub = svc.fanout.enter(key)
		}
		c, err := t.hub.next(ctx, t)
		if err != nil {
			if t.skipToLowest(err) {
				continue
			}
			return t.clientError(ctx, err)
		}
		// Compaction may have removed tombstones that this reader needs, and it would keep deleted keys unawares (K2).
		if !t.clean.Admit(t.cursor, c.state) {
			c.release()
			return apierr.TombstonesMissed{Topic: key.topic.String(), Offset: uint64(t.cursor)}
		}
		t.noteSource(c.servedBy, max(c.endPosition, c.state.DecidedAt))
		if !c.isHole() {
			svc.relay.CountServed(c.servedBy, int(c.next-t.cursor))
			t.page.add(int(c.next - t.cursor))
		}
		switch {
		case c.isHole() && t.withHoles:
			t.cursor = c.next - 1 // its response takes the last step
			err = t.deliver(ctx, c)
		case c.isHole():
			t.advance(c.next)
			c.release()
		case key.withBatches:
			err = t.deliverBatch(ctx, c)
		default:
			err = t.deliver(ctx, c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// leaveHub takes t off its feed and its hub.
func (t *tail) leaveHub() {
	t.hub.detach(t)
	t.hub.fan.leave(t.hub)
}

// noteSource notes the node and the end position of the records that the client gets next.
func (t *tail) noteSource(node string, end record.Position) {
	if node != t.servedBy {
		t.servedBy = node
		relay.NoteServed(t.downstream.Context(), node)
	}
	// The session advances before the records are sent: as soon as the client has one, it may
	// read through any connection.
	t.session.Advance(end)
	t.seenPosition = end
}

// charge counts bytes against the client's rate limit.
func (t *tail) charge(bytes int) {
	t.hub.fan.svc.relay.Rates.ChargeStreamed(t.hub.key.principal, bytes)
}

// deliverBatch sends the records of c from the cursor on in one response, and releases c.
func (t *tail) deliverBatch(ctx context.Context, c *chunk) error {
	response := c.batchFrom(t.cursor, t.hub.account)
	c.release()
	plainSize := response.Len()
	if c.isFrame {
		plainSize = batched.PlainBytes(response.ReadOnlyData())
	}
	t.charge(plainSize)
	if t.hub.key.isFast {
		t.pace.Note(plainSize) // or a steady reader would seem slower as soon as it gets frames, and move back and forth
	} else {
		t.pace.Note(response.Len()) // a client's window holds many times its size in records, without anyone reading them
	}
	var ownFields mem.Buffer
	switch {
	case t.ownership != nil:
		if err := t.ownership.await(ctx); err != nil {
			response.Free()
			return t.clientError(ctx, err)
		}
		ownFields = t.takeDoneTokens(c)
	case t.clean.IsUnsent():
		ownFields = mem.SliceBuffer(t.clean.AppendUnsent(nil))
	}
	if err := t.downstream.SendMsg(burst.Extend(response, ownFields)); err != nil {
		return err
	}
	t.advance(c.next)
	return nil
}

// deliver sends a response for each offset of c from the cursor on, and releases c.
func (t *tail) deliver(ctx context.Context, c *chunk) error {
	msgs := c.from(t.cursor)
	defer msgs.Free()
	c.release()
	t.charge(msgs.Bytes())
	if t.ownership != nil {
		return t.deliverWithDone(ctx, c, msgs)
	}
	if !t.clean.IsUnsent() {
		return burst.Send(ctx, msgs, t.send)
	}
	for response := range msgs.All() {
		if err := t.send(burst.Extend(response, mem.SliceBuffer(t.clean.AppendUnsent(nil)))); err != nil {
			return err
		}
	}
	return nil
}

// send sends the next record, or a burst of them.
func (t *tail) send(m any) error {
	if err := t.downstream.SendMsg(m); err != nil {
		return err
	}
	t.advance(t.cursor + record.Offset(burst.CountOf(m)))
	return nil
}

func (t *tail) advance(to record.Offset) {
	t.cursor = to
	t.started = true
	t.needsOwnFeed = false
}

// minPosition returns the position that a node must have reached to serve a fetch for t. Requiring the session's
// position would delay records that a slow follower already has. So it is required only after a node has reported that
// the records do not exist, and only until the first record is delivered.
func (t *tail) minPosition() record.Position {
	if t.sawBeyondEnd && !t.started {
		return t.startPosition
	}
	return t.seenPosition
}

// clientError returns the error that the client gets when its stream ends with err.
func (t *tail) clientError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return clientError(ctx, context.Cause(ctx))
	}
	var end apierr.OutOfRange
	var unknown apierr.PositionUnknown
	endsEarlier := errors.As(err, &unknown) || errors.As(err, &end) && end.Next < uint64(t.cursor)
	if t.started && endsEarlier {
		return apierr.ResumeFailed{Offset: uint64(t.cursor)} // the log has lost what was delivered
	}
	return err
}

// clientError returns the error that a client gets when cause has ended its stream.
func clientError(ctx context.Context, cause error) error {
	if _, ok := status.FromError(cause); ok && cause != nil {
		return cause
	}
	if cause == nil {
		cause = ctx.Err()
	}
	return status.FromContextError(cause).Err()
}
