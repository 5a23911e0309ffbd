// Package produce appends values, files, lines, CSV or JSON to a topic, as a stream, as scheduled batches or as one conditional batch.
package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/recordjson"
	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

// each calls send for each record, until the input ends, send fails or ctx ends.
func (in Input) each(ctx context.Context, send func(context.Context, Item) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	records := make(chan Item)   // unbuffered: the window limits how far ahead to read
	ended := make(chan error, 1) // the reader's result
	// Read in a goroutine, so that an interrupt is noticed while waiting for input. It is not
	// joined, since the read of a terminal cannot be interrupted.
	go func() {
		for r, err := range in {
			if err != nil {
				ended <- err
				return
			}
			select {
			case records <- r:
			case <-ctx.Done():
				return
			}
		}
		ended <- nil
	}()
	for {
		select {
		case r := <-records:
			if err := send(ctx, r); err != nil {
				return err
			}
		case err := <-ended:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Stream sends each record of the input, until the input ends, a record fails or ctx ends. Then it waits
// for the records in flight, and closes p. After an interrupt, it waits for at most grace.
func Stream(ctx context.Context, p *Streamer, in Input, grace time.Duration) error {
	var unacked []origin
	var acked uint64
	dropAcked := func() {
		now := p.Progress().Acked
		unacked = unacked[now-acked:]
		acked = now
	}
	var sendErr error
	err := in.each(ctx, func(ctx context.Context, item Item) error {
		dropAcked()
		unacked = append(unacked, item.origin)
		sendErr = p.Send(ctx, item.Line)
		return sendErr
	})
	closeCtx := ctx
	cancel := context.CancelFunc(func() {})
	if ctx.Err() != nil {
		err = errors.New("interrupted")
		closeCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx), grace)
	}
	defer cancel()
	// Wait after a bad line too. With acknowledgements missing from the count, -skip would duplicate records.
	closeErr := p.Close(closeCtx)
	dropAcked()
	if closeErr != nil && len(unacked) > 0 {
		closeErr = fmt.Errorf("%s was not acknowledged: %w", unacked[0], closeErr)
	}
	if closeErr != nil && sendErr != nil && ctx.Err() == nil {
		return closeErr // Send has returned the same error
	}
	return errors.Join(err, closeErr)
}

// AppendFunc appends records atomically, and returns the offset of the first.
type AppendFunc func(context.Context, []*logv1.Record) (uint64, error)

// Target says where batches go, and on which terms.
type Target struct {
	Topic    string
	Expected *uint64       // the offset that the first record must get; nil: any
	Due      *client.Due   // when queues deliver the records whose line does not say; nil: at once
	Timeout  time.Duration // for one batch
}

var errTombstone = errors.New("the input has a tombstone, which deletes a key: that needs -topic, and neither -delay nor -expected-offset")

var errDueWithoutTopic = errors.New("the input has a scheduled job, which needs -topic; the unnamed log is -topic default")

// withDue returns the Target of the lines with that due time.
func (t Target) withDue(due recordjson.Due) Target {
	switch {
	case due.At != 0:
		t.Due = new(client.At(time.Unix(0, due.At)))
	case due.IsSet:
		t.Due = new(client.After(due.Delay))
	}
	return t
}

// through returns the function that appends a batch through c.
func (t Target) through(c *client.Client) AppendFunc {
	return func(ctx context.Context, records []*logv1.Record) (_ uint64, err error) {
		// A batch would store an empty value, and the key would stay.
		if slices.ContainsFunc(records, (*logv1.Record).GetTombstone) {
			return 0, errTombstone
		}
		ctx, cancel := context.WithTimeout(ctx, t.Timeout)
		defer cancel()
		var offsets []uint64
		if part := (&logv1.TopicRecords{Topic: t.Topic, Records: records, ExpectedOffset: t.Expected}); t.Due == nil {
			offsets, err = c.ProduceBatch(ctx, "", part)
		} else {
			offsets, err = c.Schedule(ctx, "", "", *t.Due, part)
		}
		if err != nil {
			return 0, err
		}
		return offsets[0], nil
	}
}

// Batch appends all records of the input as one batch.
func Batch(ctx context.Context, c *client.Client, t Target, in Input) (client.Acked, error) {
	var due recordjson.Due
	var records []*logv1.Record
	size := 0
	err := in.each(ctx, func(_ context.Context, item Item) error {
		size += proto.Size(item.Record) + record.Overhead
		if size > record.MaxProduceBatch {
			return fmt.Errorf("record %d does not fit: with -expected-offset, all records are one batch of at most %s", len(records)+1, syntax.CompactSize(record.MaxProduceBatch))
		}
		if len(records) > 0 && item.Due != due {
			return fmt.Errorf("%s has another due time than the record before it: with -expected-offset, all records are one batch with one due time", item.origin)
		}
		due = item.Due
		records = append(records, item.Record)
		return nil
	})
	n := uint64(len(records))
	// The batch is atomic, so the records before a bad line must not be sent.
	if err != nil || n == 0 {
		return client.Acked{}, err
	}
	send := t.withDue(due).through(c)
	first, err := send(ctx, records)
	if err != nil {
		return client.Acked{Sent: n}, err
	}
	return client.Acked{Sent: n, Acked: n, First: first, Last: first + n - 1}, nil
}
