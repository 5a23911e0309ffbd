package produce

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

var appendDesc = grpc.StreamDesc{StreamName: "Append", ClientStreams: true, ServerStreams: true}

var appendMethods = [...]string{
	forRecords: nodev1.Node_Append_FullMethodName,
	forKeys:    nodev1.Node_Append_FullMethodName,
	forKafka:   nodev1.Node_AppendKafka_FullMethodName, // a node of protocol 6 refuses these batches on Append
}

// These errors are the reasons for which the proxy itself ends an append stream.
var (
	errLeaderChanged = errors.New("another node leads now")
	errAckTimeout    = errors.New("the leader does not acknowledge")
	errClosing       = errors.New("the proxy is closing")
	errIdle          = errors.New("idle")
	errBroken        = errors.New("the stream has ended")
)

// appendStream is an Append stream to a leader. An appender has at most one.
type appendStream struct {
	a      *appender
	up     route.Upstream
	ctx    context.Context //nolint:containedctx // ends with the stream
	cancel context.CancelCauseFunc
	began  int64
	cs     grpc.ClientStream // valid once the stream is opened
	sendMu sync.Mutex        // held from taking a batch until it is sent; taken before a.mu, or tried under it
	done   chan struct{}     // closed when no goroutine sends or receives any more
	err    error             // how it ended; readable after done
}

// open starts a stream to the given node. It never blocks.
func (a *appender) open(up route.Upstream) *appendStream {
	ctx, cancel := context.WithCancelCause(a.svc.relay.ForCluster(relay.ForPrincipal(context.Background(), a.principal)))
	ctx = metadata.AppendToOutgoingContext(ctx, record.MetadataLocations, "true")
	s := &appendStream{a: a, up: up, ctx: ctx, cancel: cancel, began: a.svc.now(), done: make(chan struct{})}
	a.mu.Lock()
	a.acks = 0
	a.batchSize.Reset()
	a.senderIdle = false
	a.paused = false
	if len(a.inflight) == 0 && a.seq != 0 {
		// No batch depends on the old sequence numbers, and the log may have forgotten them.
		a.renumber()
	}
	if len(a.inflight) > 0 && a.inflight[0].inDoubt && a.inflight[0].first == 0 {
		// If the log has forgotten the producer, it would take this batch for a new one.
		s.ctx = metadata.AppendToOutgoingContext(ctx, record.MetadataSentAt, strconv.FormatUint(uint64(a.inflight[0].sincePosition), 10))
	}
	a.mu.Unlock()
	go s.send()
	return s
}

// send opens the stream at the node. Then it sends the batches in flight, and new ones as they come.
func (s *appendStream) send() {
	defer close(s.done)
	defer s.cancel(errBroken)
	release := s.up.Acquire()
	defer release()
	cs, err := s.up.Conn().NewStream(s.ctx, &appendDesc, appendMethods[s.a.kind], relay.NodeCodec())
	if err != nil {
		s.err = err
		return
	}
	received := make(chan struct{})
	go func() { // ends when the stream does
		defer close(received)
		s.err = s.recv(cs)
		s.cancel(errBroken)
	}()
	s.a.mu.Lock()
	s.cs = cs
	s.a.stream = s
	s.a.mu.Unlock()
	for s.ctx.Err() == nil {
		sent, err := s.sendNext()
		if err != nil {
			break // recv has the reason
		}
		if !sent {
			select {
			case <-s.a.wakeSender:
			case <-s.ctx.Done():
			}
		}
	}
	// Closing s.done lets settle change the batches in flight, so no acknowledgement or send may still use them.
	<-received
	s.a.mu.Lock()
	s.a.stream = nil
	s.a.mu.Unlock()
	s.sendMu.Lock() // waits for a handler that still sends
}

// sendNext sends one batch, if there is one to be sent now.
func (s *appendStream) sendNext() (sent bool, err error) {
	// Handlers send too. The lock spans SendMsg, or two batches could reach the leader out of sequence.
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	m := s.next()
	if m == nil {
		return false, nil
	}
	return true, s.cs.SendMsg(m)
}

// sendNow is like sendNext, but the caller has already locked s.sendMu, and sendNow unlocks it. The sender goroutine
// sends the remaining records. If sending fails, recv returns the reason.
func (s *appendStream) sendNow() {
	defer s.sendMu.Unlock()
	if m := s.next(); m != nil {
		_ = s.cs.SendMsg(m)
	}
}

// next returns the next batch to send: the oldest one in flight from an earlier stream, or a new one if the window
// allows it. If next returns nil, the sender has to be woken for the next batch. s.sendMu is held.
func (s *appendStream) next() *relay.EncodedMessage {
	a := s.a
	var res results
	defer func() { res.deliver(a.svc) }()
	a.mu.Lock()
	defer a.mu.Unlock()
	// Batches of an earlier stream go first. The leader would refuse a newer one for the gap in its sequence.
	b := a.unsent()
	if b != nil {
		a.svc.metrics.resent.Inc()
	} else {
		if admitted := a.nextAdmission(); admitted != admitNone {
			b = a.takeBatch(admitted, &res)
		}
		if b == nil {
			a.senderIdle = true
			return nil
		}
		// Copying the records under mu would stall all clients. Until b.built is set, expire leaves the ops alone.
		producer, epoch := a.producer, a.epoch
		toCompress := a.chooseFrames(b)
		a.mu.Unlock()
		b.startSpan(a.svc.relay.Tracer)
		b.build(producer, epoch)
		if toCompress > 0 {
			b.compress(a.svc.relay.Account(a.principal), toCompress)
		}
		a.svc.metrics.batchRecords.Observe(float64(b.count))
		a.mu.Lock()
		b.built = true
		// The position is read before the first send. A later one could lie beyond the batch, and hide that the log has
		// forgotten it.
		b.sincePosition = a.svc.relay.Tables.Position()
	}
	// The mark precedes SendMsg: the acknowledgement may come first, and even a send that fails may arrive.
	b.sent = true
	b.sentAt = a.svc.now()
	b.noteSent(s.up.ID())
	return b.message()
}

// unsent returns the oldest batch in flight that is not on the open stream, or nil. mu is held.
func (a *appender) unsent() *batch {
	for _, b := range a.inflight {
		if !b.sent {
			return b
		}
	}
	return nil
}

// recv takes acknowledgements until the stream ends, and returns how it ended.
func (s *appendStream) recv(cs grpc.ClientStream) error {
	if md, err := cs.Header(); err == nil && md != nil { // nil: the stream has ended without a header
		s.a.noteHeader(md)
	}
	var r nodev1.AppendResponse
	for {
		if err := cs.RecvMsg(&r); err != nil {
			if errors.Is(err, io.EOF) {
				return errBroken
			}
			return err
		}
		if err := s.a.acknowledge(&r, s.up.ID()); err != nil {
			s.a.svc.relay.Logger.Error("the proxy closes the append stream: it cannot accept the leader's acknowledgement",
				"node", s.up.ID(), "err", err, "first_sequence", r.GetFirstSequence(), "count", r.GetCount())
			return err
		}
	}
}
