// Package produce appends values or lines of text to a topic, as a stream or as one conditional batch.
package produce

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

// Input yields the records to append. An error ends it.
type Input iter.Seq2[*logv1.Record, error]

// Values returns an Input with a record for each value.
func Values(values []string, key []byte) Input {
	return func(yield func(*logv1.Record, error) bool) {
		for _, value := range values {
			if !yield(&logv1.Record{Value: []byte(value), Key: key}, nil) {
				return
			}
		}
	}
}

// Lines returns an Input with a record for each line of r, without its line feed.
func Lines(r io.Reader, key []byte) Input {
	return func(yield func(*logv1.Record, error) bool) {
		scanner := bufio.NewScanner(r)
		scanner.Buffer(make([]byte, 0, 64<<10), int(config.MiB)) // larger than any record can be
		scanner.Split(func(data []byte, atEOF bool) (int, []byte, error) {
			return splitLines(data, atEOF && scanner.Err() == nil) // a failed read may have cut the last line
		})
		isTooLong := func() bool { return len(scanner.Bytes()) > int(config.MaxRecordSize) }
		n := 1
		for ; scanner.Scan() && !isTooLong(); n++ {
			if !yield(&logv1.Record{Value: bytes.Clone(scanner.Bytes()), Key: key}, nil) {
				return
			}
		}
		if err := scanner.Err(); isTooLong() || errors.Is(err, bufio.ErrTooLong) {
			yield(nil, fmt.Errorf("line %d is too long: a record has at most %d bytes", n, config.MaxRecordSize))
		} else if err != nil {
			yield(nil, err)
		}
	}
}

// splitLines is bufio.ScanLines, but keeps carriage returns.
func splitLines(data []byte, atEOF bool) (int, []byte, error) {
	if i := bytes.IndexByte(data, '\n'); i >= 0 {
		return i + 1, data[:i], nil
	}
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}

// each calls send for each record, until the input ends, send fails or ctx ends.
func (in Input) each(ctx context.Context, send func(context.Context, *logv1.Record) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	records := make(chan *logv1.Record) // unbuffered: the window limits how far ahead to read
	ended := make(chan error, 1)        // the reader's result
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
func Stream(ctx context.Context, p *client.Producer, in Input, grace time.Duration) error {
	err := in.each(ctx, p.Send)
	closeCtx, cancel := ctx, context.CancelFunc(func() {})
	if ctx.Err() != nil {
		err = errors.New("interrupted")
		closeCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx), grace)
	}
	defer cancel()
	return cmp.Or(err, p.Close(closeCtx)) // after an error, Close returns the same one or a result of it
}

// Batch adds all records of the input to part.Records, and appends them as one batch. The caller has set the part's
// expected offset.
func Batch(ctx context.Context, c *client.Client, part *logv1.TopicRecords, in Input, timeout time.Duration) (client.Acked, error) {
	size := 0
	err := in.each(ctx, func(_ context.Context, r *logv1.Record) error {
		if size += proto.Size(r) + record.Overhead; size > record.MaxProduceBatch {
			return fmt.Errorf("record %d does not fit: with -expected-offset, all records are one batch of at most %s", len(part.Records)+1, syntax.CompactSize(record.MaxProduceBatch))
		}
		part.Records = append(part.Records, r)
		return nil
	})
	n := uint64(len(part.Records))
	if err != nil || n == 0 {
		return client.Acked{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	offsets, err := c.ProduceBatch(ctx, "", part)
	if err != nil {
		return client.Acked{Sent: n}, err
	}
	return client.Acked{Sent: n, Acked: n, First: offsets[0], Last: offsets[0] + n - 1}, nil
}
