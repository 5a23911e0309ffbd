package produce

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/proxy/calls/messaging"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
)

// ProduceStream handles log.v1.Log/ProduceStream, whose records go to the listener's topic.
func (svc *Service) ProduceStream(ss grpc.ServerStream) error { return svc.stream(ss, parseProduce) }

// TopicProduceStream handles log.v1.Topics/ProduceStream.
func (svc *Service) TopicProduceStream(ss grpc.ServerStream) error {
	return svc.stream(ss, parseTopicProduce)
}

// ProduceBatchStream handles log.v1.Topics/ProduceBatchStream.
func (svc *Service) ProduceBatchStream(ss grpc.ServerStream) error {
	if err := ss.SetHeader(metadata.Pairs(record.MetadataLogTopic, svc.relay.Topic)); err != nil {
		return err
	}
	return svc.stream(ss, parseRun)
}

// stream appends the records that the client streams, in their order, and responds in
// that order. The handler's goroutine responds and a second one receives, since only the end of
// the handler interrupts a receive.
func (svc *Service) stream(ss grpc.ServerStream, parse parser) error {
	ctx := ss.Context()
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return err
	}
	if err := record.CheckStreamIDs(metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID)); err != nil {
		return recorderr.ToAPI(err)
	}
	s, _, err := svc.sessions.Of(ctx, principal)
	if err != nil {
		return err
	}
	if err := ss.SendHeader(nil); err != nil {
		return err
	}
	l := newLane()
	var current atomic.Pointer[appender] // where l's records are queued
	if !svc.relay.Go(func() { l.end(svc.receive(ss, parse, principal, l, &current)) }) {
		return relay.ErrStopping
	}
	defer func() {
		// The lane ends before its appender is loaded, the reverse of queueInLane, so no record is queued unnoticed.
		l.end(nil)
		if a := current.Load(); a != nil {
			a.abandonLane(l)
		}
	}()
	err = svc.respond(ss, l, s, &current)
	servedBy, failedAt := l.last()
	relay.NoteServed(ctx, servedBy)
	s.Advance(failedAt)
	if md := svc.sessions.Metadata(s.Position()); md != nil {
		ss.SetTrailer(md)
	}
	ss.SetTrailer(relay.Pushback(err))
	return err
}

// receive queues the records that the client sends until the stream ends, and returns the
// reason. It is nil if the client has sent everything.
func (svc *Service) receive(ss grpc.ServerStream, parse parser, principal string, l *lane, current *atomic.Pointer[appender]) error {
	ctx := ss.Context()
	due := svc.dueOf(ctx)
	traced := messaging.Stream(ctx, svc.relay.Tracer)
	g := newGate()
	for {
		o := svc.ops.get()
		o.topic = g.topic
		err := ss.RecvMsg(&o.msg)
		if err == nil {
			err = parse(svc, o)
		}
		if err != nil {
			svc.ops.put(o)
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		// The stream is not read while this waits, which slows the client down.
		if svc.relay.Rates.Message(ctx, principal, len(o.rec), 0) != nil {
			svc.ops.put(o)
			return apierr.NotSent{}
		}
		o.lane = l
		o.due = due
		o.sending = svc.startSend(traced, principal, o)
		maxRecords := svc.cfg.StreamRecords
		if g.pass(o) {
			// The leader appends the parts after a refused one, so this record may have no other in flight (X14).
			maxRecords = 1
		}
		if !l.admit(ctx, o.size, maxRecords, svc.cfg.StreamBytes) {
			svc.ops.put(o)
			return apierr.NotSent{}
		}
		size := o.size // once o is queued it belongs to the appender
		if err := svc.queueInLane(ctx, appenderKey{principal: principal}, o, current); err != nil {
			l.withdraw(size)
			svc.ops.put(o)
			return err
		}
	}
}

// queueInLane is like svc.queue, for an op of a ProduceStream. If there is no capacity, it waits for up to HoldTimeout. It
// stores the appender in *current before it queues o there. So if the stream's handler returns concurrently, either the
// handler finds the appender, or queueInLane sees that the lane has ended.
func (svc *Service) queueInLane(ctx context.Context, k appenderKey, o *op, current *atomic.Pointer[appender]) error {
	var released <-chan struct{} // obtained before the last try, so that no release is missed
	var timeout *time.Timer
	for {
		a, err := svc.appenderOf(k)
		if err != nil {
			return err
		}
		current.Store(a)
		if o.lane.hasEnded() {
			return apierr.NotSent{}
		}
		err = a.enqueue(o, nil)
		switch {
		case errors.Is(err, errRetired):
			continue
		case !isAtCapacity(err):
			return err
		case released == nil:
			// Capacity freed since the failed try has fired no channel of ours, so try again before waiting.
			released = svc.limit.released()
			continue
		case timeout == nil:
			timeout = time.NewTimer(svc.relay.HoldTimeout)
			defer timeout.Stop()
		}
		select {
		case <-released:
			released = svc.limit.released()
		case <-timeout.C:
			// A stream whose share has shrunk waits for its own records. Without a leader, those expire and end it.
			if !o.lane.hasEarlierRecords() {
				return svc.refusal(err)
			}
			timeout.Reset(svc.relay.HoldTimeout)
		case <-ctx.Done():
			return apierr.NotSent{}
		case <-svc.relay.Draining().Done():
			return relay.ErrStopping
		}
	}
}

// respond sends the lane's outcomes to the client until there are no more.
func (svc *Service) respond(ss grpc.ServerStream, l *lane, s *session.Session, current *atomic.Pointer[appender]) error {
	ctx := ss.Context()
	draining := svc.relay.Draining().Done()
	ending := svc.relay.Ending().Done()
	grace := time.NewTimer(time.Hour)
	defer grace.Stop()
	grace.Stop()
	var outcomes []outcome
	for {
		select {
		case <-l.ready:
		case <-draining:
			draining = nil
			l.end(relay.ErrStopping)
		case <-ending:
			ending = nil
			grace.Reset(finalGrace)
		case <-grace.C:
			end := relay.ErrStopping
			// DRAINING tells the client to send again, which is safe only if no record is in flight (X21).
			if a := current.Load(); a != nil {
				if inFlight := a.abandonLane(l); inFlight {
					end = relay.ErrStoppedInDoubt
				}
			}
			outcomes, failure := l.takeOutcomes(outcomes[:0])
			if isUnknown(failure) { // a record has just expired
				end = failure
			}
			if err := sendOutcomes(ss, s, outcomes); err != nil {
				return err
			}
			return end
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
		var err error
		outcomes, err = l.takeOutcomes(outcomes[:0])
		// The offsets precede the error, which the client attributes to its oldest record without a response.
		if err := sendOutcomes(ss, s, outcomes); err != nil {
			return err
		}
		if err != nil {
			return err
		}
		if done, err := l.markSent(outcomes); done {
			return err
		}
	}
}

// sendOutcomes sends outcomes to a stream's client.
func sendOutcomes(ss grpc.ServerStream, s *session.Session, outcomes []outcome) error {
	if len(outcomes) == 0 {
		return nil
	}
	var b burst.Builder
	var response []byte
	for _, o := range outcomes {
		s.Appended(o.position, o.duplicate) // before the client can receive the outcome
		response = o.appendResponse(response[:0])
		if !b.HasRoomFor(len(response)) {
			if err := b.Flush(ss.Context(), ss.SendMsg); err != nil {
				return err
			}
		}
		b.Add(len(response), func(to []byte) []byte { return append(to, response...) })
	}
	return b.Flush(ss.Context(), ss.SendMsg)
}

func (o outcome) appendResponse(to []byte) []byte {
	if o.isRun {
		return placement.AppendPartResponse(to, o.offset, o.locations)
	}
	return record.AppendProducedPartition(record.AppendProduceResponse(to, o.offset), o.locations)
}
