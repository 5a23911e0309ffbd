package consume

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

var fetchDesc = grpc.StreamDesc{StreamName: "FetchTopicStream", ServerStreams: true}

// fastFetchFactor multiplies Config.FetchBytes for fast readers. The reservation of a fetch covers that.
const fastFetchFactor = 2

// Reasons for a fetch to leave a node that has not returned an error.
var (
	errStalled = errors.New("no data and no heartbeat")
	errClosed  = errors.New("the stream has ended")
	// errFinished is errClosed for a stream that the node has ended with the status OK.
	errFinished = fmt.Errorf("%w: the node has finished it", errClosed)
)

// fetch gets the records of a feed, from one node after another. It tracks the next offset itself, so after a node's
// error it resumes at that offset on another node. Only the feed's goroutine uses it.
type fetch struct {
	*feed
	nextOffset      record.Offset   // the offset that comes next
	lastMinPosition record.Position // the minimum position in the latest request
	servedBy        string          // the node that is fetched from
	home            homeNode
	chunks          chunkBuilder // its open chunk ends at nextOffset
	page            pageLimit    // of the tail for which it has begun
	asksForFrames   bool         // its open stream has with_compressed
	hasMetBadFrame  bool

	fetchMemory             // memory.go has the rules
	hasAlarm    atomic.Bool // a timer will wake awaitReaders
}

// run fetches until ctx ends or an error is final, and returns the error for the clients.
func (p *fetch) run(ctx context.Context) error {
	svc := p.hub.fan.svc
	log := svc.relay.Logger
	name := p.hub.key.topic.String()
	r := svc.reader(p.hub.key.topic, p.hub.key.routing)
	opened := false
	for {
		up, isLeader, err := r.next()
		if err != nil {
			if err := r.backOff(ctx); err != nil {
				return clientError(ctx, err)
			}
			continue
		}
		if opened {
			svc.metrics.resumes.Inc()
		}
		opened = true
		before := p.nextOffset
		err = p.fetchFrom(ctx, r, up)
		if p.nextOffset != before {
			r.noteProgress()
		}
		if p.page.isFull() {
			return errPageFetched
		}
		if p.reserveAfter(ctx, err) {
			opened = false
			if !r.hasToLeave(up) { // the node has not failed
				r.chosen = up
			}
			continue
		}
		var resumeErr apierr.ResumeFailed
		switch {
		case ctx.Err() != nil:
			return clientError(ctx, context.Cause(ctx))
		case errors.As(err, &resumeErr):
			// Continuing after other offsets or malformed records could skip or repeat records unnoticed (X27).
			svc.metrics.badResumes.Inc()
			log.Error("consume streams end: the node did not continue at the cursor", "topic", name, "node", up.ID(), "offset", p.nextOffset, "err", err)
			return resumeErr
		case errors.Is(err, errBadFrame):
			log.Warn("consume streams go on without compression", "topic", name, "node", up.ID(), "offset", p.nextOffset, "err", err)
			p.hasMetBadFrame = true
			continue
		case errors.Is(err, errStalled):
			svc.metrics.stalls.Inc()
		case errors.Is(err, errRebalance):
			log.Debug("the proxy spreads consume streams over the followers again", "from", up.ID(), "to", r.chosen.ID(), "offset", p.nextOffset)
			continue
		}
		log.Debug("the proxy moves consume streams to another node", "topic", name, "node", up.ID(), "offset", p.nextOffset, "err", err)
		if refusal := r.prepareRetry(up, isLeader, err); refusal != nil {
			return refusal
		}
		r.reload()
	}
}

// fetchFrom fetches from one node until the stream fails or should move to another node, and returns the reason.
func (p *fetch) fetchFrom(ctx context.Context, r *reader, up route.Upstream) (err error) {
	ctx, end := p.startSpan(ctx, up.ID())
	defer func() { end(err) }()
	p.servedBy = up.ID()
	req := r.topic.request(p.nextOffset, p.lastMinPosition, waitForPosition)
	req.MaxBytes = uint32(r.svc.cfg.FetchBytes)
	if p.hub.key.isFast {
		req.MaxBytes *= fastFetchFactor
	}
	req.MaxRecords = p.page.left()
	limit := p.sizeLimit(p.account, req)
	p.askForFrames(req)
	first := true
	return r.follow(ctx, up, &p.home, req, limit, func(ctx context.Context, m *relay.ReceivedMessage) error {
		before := p.nextOffset
		state := record.CleanStateOf(m.Bytes())
		err := eachFetched(m.Bytes(), func(b record.Batch, frame fetchedFrame) error {
			// This node lacks a compaction that the hub's cursors rely on (see hubKey.minClean).
			if max(p.nextOffset, state.Clean) < p.hub.key.minClean {
				return apierr.Behind{}
			}
			if first {
				up.Answered() // heartbeats alone do not count as a response
			}
			// The first batch of a stream may begin before the cursor, since nodes send whole batches. Every other batch begins
			// exactly there.
			if !b.Has(p.nextOffset) || !first && b.First != p.nextOffset {
				return fmt.Errorf("%w: got a batch [%d, %d)", p.resumeFailed(), b.First, b.Next())
			}
			first = false
			if frame.encoded != nil {
				return p.addFrame(ctx, b, frame, state)
			}
			return p.addBatch(ctx, b, state)
		})
		p.publishChunk() // no record waits for the next message
		if err != nil {
			return err
		}
		if p.page.isFull() { // the node ends the stream here, which must not look like its failure
			return errPageFetched
		}
		// The chunks have copies, so the message need not take memory while the fetch waits for its readers (X32).
		m.Free()
		if p.nextOffset == before {
			p.clearIfOverLimit()
		}
		if err := p.awaitReaders(ctx); err != nil {
			return err
		}
		return p.checkTurn(p.account, p.nextOffset == before)
	})
}

func (p *fetch) resumeFailed() error { return apierr.ResumeFailed{Offset: uint64(p.nextOffset)} }

// addBatch puts the records of b from the cursor on into chunks, and publishes the full ones. b has the record at the cursor.
func (p *fetch) addBatch(ctx context.Context, b record.Batch, state record.CleanState) error {
	if b.IsHole() && state.HasKeys { // in any other topic it is malformed
		return p.publishHole(ctx, b, state)
	}
	rest := b.Records
	for at := b.First; at < p.nextOffset; at++ {
		var err error
		_, rest, err = record.Cut(rest)
		if err != nil {
			return fmt.Errorf("%w: %w", p.resumeFailed(), record.ErrMalformedFetch)
		}
	}
	for p.nextOffset < b.Next() {
		err := p.openChunk(ctx, state)
		if err != nil {
			return err
		}
		rest, err = p.chunks.addRecords(b, rest)
		if err != nil {
			p.nextOffset = p.chunks.open.first
			p.chunks.take().release()
			return fmt.Errorf("%w: %w", p.resumeFailed(), err)
		}
		p.nextOffset = p.chunks.open.next
		if p.nextOffset < b.Next() {
			p.publishChunk()
		}
	}
	if len(rest) != 0 {
		return fmt.Errorf("%w: %d bytes follow the last record", p.resumeFailed(), len(rest))
	}
	return nil
}

// publishHole publishes the rest of the hole b, as a chunk of its own.
func (p *fetch) publishHole(ctx context.Context, b record.Batch, state record.CleanState) error {
	p.publishChunk()
	if err := p.openChunk(ctx, state); err != nil {
		return err
	}
	p.chunks.addHole(b)
	p.nextOffset = b.Next()
	p.publishChunk()
	return nil
}

// openChunk begins a chunk as soon as a reader wants one, unless one is open.
func (p *fetch) openChunk(ctx context.Context, state record.CleanState) error {
	if p.chunks.open != nil {
		return nil
	}
	if err := p.awaitReaders(ctx); err != nil {
		return err
	}
	p.chunks.open = &chunk{first: p.nextOffset, next: p.nextOffset, state: state, servedBy: p.servedBy}
	return nil
}

// publishChunk publishes the open chunk, if there is one.
func (p *fetch) publishChunk() {
	if p.chunks.open == nil {
		return
	}
	c := p.chunks.take()
	p.lastMinPosition = c.endPosition // a node has delivered these records, so the position exists
	if !c.isHole() {
		p.page.add(int(c.next - c.first))
	}
	p.publish(c)
}
