package client

import (
	"context"
	"errors"
	"io"
	"strings"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

// Consume hands the records from offset from on to fn, one after the other, and
// waits at the end of the log for more. It ends when fn returns an error, which
// it returns, when ctx ends, or when the stream breaks, as it does with the code
// Unavailable when the server stops. Called again with the offset after the last record,
// it leaves none out and repeats none. fn owns the record.
func (c *Client) Consume(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return c.Log().Consume(ctx, from, fn)
}

// Consume is [Client.Consume] for the topic.
func (t *Topic) Consume(ctx context.Context, from uint64, fn func(*logv1.Record) error) error {
	return t.consume(ctx, from, func(string) {}, fn)
}

// consume is Consume that calls begun with the position that the server says the client has,
// empty if it says none, before it calls fn.
func (t *Topic) consume(ctx context.Context, from uint64, begun func(position string), fn func(*logv1.Record) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream on every way out
	stream, err := t.consumeStream(ctx, from)
	if err != nil {
		return err
	}
	if header, err := stream.Header(); err == nil { // else the first Recv has the reason
		begun(strings.Join(header.Get(record.MetadataPosition), ""))
	}
	for {
		res, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF // a consume stream has no end of its own
		}
		if err != nil {
			return err
		}
		if res.GetRecord() == nil {
			return errors.New("the server sent no record")
		}
		if err := fn(res.GetRecord()); err != nil {
			return err
		}
	}
}

func (t *Topic) consumeStream(ctx context.Context, from uint64) (logv1.Log_ConsumeStreamClient, error) {
	if !t.named {
		return t.client.log.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: from})
	}
	return t.client.topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: t.name, TopicId: t.id, Offset: from})
}

// errRange ends a bounded consume.
var errRange = errors.New("end of range")

// ConsumeRange is Consume of [from, to): it ends after the record before to.
func (c *Client) ConsumeRange(ctx context.Context, from, to uint64, fn func(*logv1.Record) error) error {
	return c.Log().ConsumeRange(ctx, from, to, fn)
}

// ConsumeRange is [Client.ConsumeRange] for the topic.
func (t *Topic) ConsumeRange(ctx context.Context, from, to uint64, fn func(*logv1.Record) error) error {
	if from >= to {
		return nil
	}
	err := t.Consume(ctx, from, func(r *logv1.Record) error {
		if r.GetOffset() < to {
			if err := fn(r); err != nil {
				return err
			}
		}
		if r.GetOffset()+1 >= to {
			return errRange
		}
		return nil
	})
	if errors.Is(err, errRange) {
		return nil
	}
	return err
}
