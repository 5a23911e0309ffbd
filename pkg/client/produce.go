package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// DefaultWindow is the default limit for the records that a Producer has in flight.
const DefaultWindow = 1024

// Acked is the progress of a Producer. Records are acknowledged in the order they were sent.
type Acked struct {
	Sent  uint64 // the number of records handed to the stream
	Acked uint64 // the number of records acknowledged; they are the first ones sent, and are in the log
	First uint64 // the offset of the first acknowledged record; meaningless while Acked is 0
	Last  uint64 // the offset of the last acknowledged record; meaningless while Acked is 0

	FirstPartition, LastPartition *uint32 // of those two records, as in [Location]
}

// ErrProducerClosed is returned by Send after Close.
var ErrProducerClosed = errors.New("producer is closed")

// Producer sends records on one stream without waiting for each. Only one goroutine at a time may call
// Send. Any goroutine may call Progress.
type Producer struct {
	stream *ProduceStream
	cancel context.CancelFunc
	window chan struct{} // one token per record in flight; its capacity is the window
	done   chan struct{} // closed when receiving has ended

	mu       sync.Mutex
	progress Acked // guarded by mu
	closed   bool  // guarded by mu
	err      error // guarded by mu; why the stream broke, written before done is closed
}

// Producer opens a stream that lives until ctx ends or Close is called. A window of 0 means DefaultWindow.
func (c *Client) Producer(ctx context.Context, window int) (*Producer, error) {
	return c.Log().Producer(ctx, window)
}

// Producer is [Client.Producer] for the topic.
func (t *Topic) Producer(ctx context.Context, window int) (*Producer, error) {
	if window <= 0 {
		window = DefaultWindow
	}
	ctx, cancel := context.WithCancel(ctx)
	stream, err := t.ProduceStream(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	p := &Producer{
		stream: stream,
		cancel: cancel,
		window: make(chan struct{}, window),
		done:   make(chan struct{}),
	}
	go p.receive() // receives acknowledgements until the stream ends; Close waits for it
	return p, nil
}

func (p *Producer) receive() {
	defer close(p.done)
	for {
		at, err := p.stream.RecvLocation()
		p.mu.Lock()
		switch {
		case errors.Is(err, io.EOF) && p.progress.Acked < p.progress.Sent:
			// A clean end must not make Close report success for records that may be missing from the log.
			p.err = fmt.Errorf("the server ended the stream with %d records unanswered", p.progress.Sent-p.progress.Acked)
		case errors.Is(err, io.EOF) && !p.closed:
			p.err = errors.New("the server ended the stream")
		case errors.Is(err, io.EOF): // every record was acknowledged
		case err != nil:
			p.err = err
		case p.progress.Acked == p.progress.Sent:
			err = errors.New("the server acknowledged a record that was not sent")
			p.err = err
		default:
			if p.progress.Acked == 0 {
				p.progress.First = at.Offset
				p.progress.FirstPartition = at.Partition
			}
			p.progress.Acked++
			p.progress.Last = at.Offset
			p.progress.LastPartition = at.Partition
		}
		p.mu.Unlock()
		if err != nil {
			p.cancel() // ends a Send that is blocked in the stream
			return
		}
		<-p.window
	}
}

// Send hands a record to the stream, and waits while the window is full. It returns an error if the
// stream is broken. Progress then shows which records were acknowledged. The record may be reused after
// Send returns.
func (p *Producer) Send(ctx context.Context, record *logv1.Record) error {
	select {
	case p.window <- struct{}{}:
	case <-p.done:
		return p.streamError()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return ErrProducerClosed
	}
	p.progress.Sent++ // before the acknowledgement can arrive
	p.mu.Unlock()
	if err := p.stream.Send(record); err != nil {
		<-p.done // receive learns why the stream broke
		return p.streamError()
	}
	return nil
}

func (p *Producer) streamError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		return ErrProducerClosed
	}
	return p.err
}

// Progress returns how many records were sent and acknowledged so far.
func (p *Producer) Progress() Acked {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.progress
}

// Close tells the server that no more records follow, and waits until all are acknowledged or ctx ends.
// If the stream broke, it returns the reason.
func (p *Producer) Close(ctx context.Context) error {
	p.mu.Lock()
	first := !p.closed
	p.closed = true
	p.mu.Unlock()
	if first {
		_ = p.stream.CloseSend() // a broken stream is reported by the receiving side
	}
	defer p.cancel()
	select {
	case <-p.done:
	case <-ctx.Done():
		p.cancel()
		<-p.done
		return errors.Join(context.Cause(ctx), p.err)
	}
	return p.err
}
