package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// DefaultWindow is a window of a moderate number of records. A window of 0 is faster with small records: see
// [Client.Producer].
const DefaultWindow = 1024

// Acked is the progress of a Producer. Records are acknowledged in the order they were sent.
type Acked struct {
	Sent  uint64 // the number of records handed to the stream
	Acked uint64 // the number of records acknowledged; they are the first ones sent, and are in the log
	First uint64 // the offset of the first acknowledged record; meaningless while Acked is 0
	Last  uint64 // the offset of the last acknowledged record; meaningless while Acked is 0

	FirstPartition, LastPartition *uint32 // of those two records, as in [Location]
}

func (a *Acked) add(ack *acknowledgement) {
	if a.Acked == 0 {
		first := ack.location(0)
		a.First = first.Offset
		a.FirstPartition = first.Partition
	}
	last := ack.location(ack.count - 1)
	a.Last = last.Offset
	a.LastPartition = last.Partition
	a.Acked += uint64(ack.count)
}

// ErrProducerClosed is returned by Send after Close.
var ErrProducerClosed = errors.New("producer is closed")

// Producer sends records on one stream without waiting for each. Only one goroutine at a time may call
// Send. Any goroutine may call Progress. If the stream's token expires, the Producer continues with the current one.
type Producer struct {
	writer recordWriter
	cancel context.CancelFunc
	freed  chan struct{} // one token: records were acknowledged
	done   chan struct{} // closed when receiving has ended

	mu       sync.Mutex
	window   sendWindow // guarded by mu
	progress Acked      // guarded by mu
	closed   bool       // guarded by mu
	err      error      // guarded by mu; why the stream broke, written before done is closed
}

// Producer opens a stream that lives until ctx ends or Close is called. The window is the most records that may be in
// flight, and so in doubt if the stream breaks.
//
// A window of 0 allows 8 MiB instead, of which each record takes its size and 32 bytes. Behind a reverse proxy that holds
// headers back, it also allows at most DefaultWindow records.
func (c *Client) Producer(ctx context.Context, window int) (*Producer, error) {
	return c.Log().Producer(ctx, window)
}

// Producer is [Client.Producer] for the topic.
func (t *Topic) Producer(ctx context.Context, window int) (*Producer, error) {
	ctx, cancel := context.WithCancel(ctx)
	writer, err := t.openRenewingWriter(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	p := &Producer{
		writer: writer,
		cancel: cancel,
		window: newSendWindow(window, writer.serverWaits()),
		freed:  make(chan struct{}, 1),
		done:   make(chan struct{}),
	}
	go p.receive() // receives acknowledgements until the stream ends; Close waits for it
	return p, nil
}

func (p *Producer) receive() {
	defer close(p.done)
	for {
		ack, err := p.writer.receive()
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
			err = errNotSentButAcked
			p.err = err
		default:
			p.progress.add(ack)
			p.window.release(ack.count)
		}
		p.mu.Unlock()
		if err != nil {
			p.cancel() // ends a Send that is blocked in the stream
			return
		}
		wait.Wake(p.freed)
	}
}

// Send hands a record to the stream, and waits while the window is full. It returns an error if the
// stream is broken. Progress then shows which records were acknowledged. The record may be reused after
// Send returns.
func (p *Producer) Send(ctx context.Context, record *logv1.Record) error {
	size := proto.Size(record)
	// A server that is busy stops reading before the window is full. ctx must be able to end that wait too.
	if err := p.writer.awaitSpace(ctx, size); err != nil {
		return err
	}
	for {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		isAdmitted, err := p.admit(size)
		if err != nil {
			return err
		}
		if isAdmitted {
			break
		}
		select {
		case <-p.freed:
		case <-p.done:
		case <-ctx.Done():
		}
	}
	if err := p.writer.send(record, size); err != nil {
		<-p.done // receive learns why the stream broke
		return p.streamError()
	}
	return nil
}

// admit counts a record as sent, before its acknowledgement can arrive. It returns false if the window is full.
func (p *Producer) admit(size int) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.err != nil:
		return false, p.err
	case p.closed:
		return false, ErrProducerClosed
	}
	if !p.window.tryAdd(size) {
		return false, nil
	}
	p.progress.Sent++
	return true, nil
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
		_ = p.writer.closeSend() // a broken stream is reported by the receiving side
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
