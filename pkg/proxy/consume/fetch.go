package consume

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/route"
	"github.com/logd-io/logd/pkg/record"
)

var fetchDesc = grpc.StreamDesc{StreamName: "FetchStream", ServerStreams: true}

// Reasons for a fetch to leave a node that has not returned an error.
var (
	errStalled = errors.New("no data and no heartbeat")
	errClosed  = errors.New("the stream has ended")
)

// fetch gets the records of a feed, from one node after another. It tracks the next offset itself, so after a node's
// error it resumes at that offset on another node. Only the feed's goroutine uses it.
type fetch struct {
	*feed
	at      record.Offset   // the offset that comes next
	carried record.Position // the minimum position in the latest request
	by      string          // the node that is fetched from
	home    home
}

// run fetches until ctx ends or an error is final, and returns the error for the clients.
func (p *fetch) run(ctx context.Context) error {
	svc := p.hub.fan.svc
	log, name := svc.relay.Logger, p.hub.key.topic.String()
	r := svc.reader(p.hub.key.topic, p.hub.key.routing)
	for opened := false; ; {
		up, isLeader, err := r.next()
		if err != nil {
			if err := r.backOff(ctx); err != nil {
				return endOf(ctx, err)
			}
			continue
		}
		if opened {
			svc.metrics.resumes.Inc()
		}
		opened = true
		before := p.at
		err = p.follow(ctx, r, up)
		if p.at != before {
			r.skip, r.leaderOnly, r.rounds = r.skip[:0], false, 0
		}
		var failed apierr.ResumeFailed
		switch {
		case ctx.Err() != nil:
			return endOf(ctx, context.Cause(ctx))
		case errors.As(err, &failed):
			svc.metrics.badResumes.Inc()
			log.Error("consume streams end: the node did not continue at the cursor", "topic", name, "node", up.ID(), "offset", p.at, "err", err)
			return failed
		case errors.Is(err, errStalled):
			svc.metrics.stalls.Inc()
		case errors.Is(err, errResettle):
			log.Debug("the proxy spreads consume streams over the followers again", "from", up.ID(), "to", r.chosen.ID(), "offset", p.at)
			continue
		}
		log.Debug("the proxy moves consume streams to another node", "topic", name, "node", up.ID(), "offset", p.at, "err", err)
		if refusal := r.moveOn(up, isLeader, err); refusal != nil {
			return refusal
		}
		r.reload()
	}
}

// follow fetches from one node until the stream fails or should move to another node, and returns the reason.
func (p *fetch) follow(ctx context.Context, r *reader, up route.Upstream) (err error) {
	svc := p.hub.fan.svc
	ctx, end := p.segment(ctx, up.ID())
	defer func() { end(err) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	release := up.Acquire()
	defer release()
	p.by = up.ID()
	every, done := svc.pacer.begin(r, up, func() { cancel(errClosed) })
	defer done()
	patience := svc.cfg.StallTimeout + 2*(every-heartbeat)
	stall := startSilenceTimer(up, patience, longestTransfer, func() { cancel(errStalled) })
	defer stall.stop()

	failed := func(err error) error {
		if cause := context.Cause(ctx); errors.Is(cause, errStalled) || errors.Is(cause, errClosed) {
			return cause
		}
		if errors.Is(err, io.EOF) {
			return errClosed
		}
		return err
	}
	cs, err := up.Conn().NewStream(svc.relay.ForCluster(ctx), &fetchDesc, r.topic.methods().stream, relay.NodeCodec())
	if err != nil {
		return failed(err)
	}
	req := r.topic.request(p.at, p.carried, waitForPosition)
	req.MaxBytes, req.HeartbeatMs = uint32(svc.cfg.FetchBytes), uint32(every.Milliseconds())
	// The first receive returns the reason of a failed send.
	if err := cs.SendMsg(req); err == nil {
		_ = cs.CloseSend()
	}
	var m relay.Received
	defer func() { m.Free() }()
	for first := true; ; {
		if stall.restart(); context.Cause(ctx) != nil {
			return failed(context.Cause(ctx))
		}
		if err := cs.RecvMsg(&m); err != nil {
			return failed(err)
		}
		if r.shouldLeave(up) { // whether the node sent records or a heartbeat
			return errClosed
		}
		if r.chosen = p.home.elsewhere(r, up); r.chosen != nil {
			return errResettle
		}
		// The fetch does not receive while it waits for slow readers, so that time must not count as a stall of the node.
		stall.stop()
		before := p.at
		err := record.EachBatch(m.Bytes(), func(b record.Batch) error {
			if first {
				up.Answered() // heartbeats alone do not count as an answer
			}
			err := p.take(ctx, b, first)
			first = false
			return err
		})
		if err != nil {
			return err
		}
		m.Free()
		if p.at == before {
			p.shed()
		}
		if err := p.demand(ctx); err != nil {
			return err
		}
	}
}

// take publishes the records of b, which must continue at the cursor. The first batch of a
// stream may begin before the cursor, since nodes send whole batches. Every other batch begins
// exactly there.
func (p *fetch) take(ctx context.Context, b record.Batch, first bool) error {
	if !b.Has(p.at) || !first && b.First != p.at {
		return fmt.Errorf("%w: got a batch [%d, %d)", apierr.ResumeFailed{Offset: uint64(p.at)}, b.First, b.Next())
	}
	end := b.Next()
	rest := b.Records
	for at := b.First; at < p.at; at++ {
		var err error
		if _, rest, err = record.Cut(rest); err != nil {
			return fmt.Errorf("%w: %w", apierr.ResumeFailed{Offset: uint64(p.at)}, record.ErrFetched)
		}
	}
	for p.at < end {
		if err := p.demand(ctx); err != nil {
			return err
		}
		c, after, err := nextChunk(rest, p.at, end)
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ResumeFailed{Offset: uint64(p.at)}, err)
		}
		rest = after
		c.by, c.shown = p.by, b.PositionOf(c.end())
		p.publish(c)
		p.at = c.end()
		p.carried = c.shown // a node has delivered these records, so the position exists
	}
	if len(rest) != 0 {
		return fmt.Errorf("%w: %d bytes follow the last record", apierr.ResumeFailed{Offset: uint64(p.at)}, len(rest))
	}
	return nil
}
