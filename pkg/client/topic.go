package client

import (
	"context"
	"errors"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Topic reads and writes one topic over a Client's connection. It never changes, and is safe for
// concurrent use.
type Topic struct {
	client *Client
	named  bool // false: calls go to the service Log
	name   string
	id     uint64 // 0: whichever topic has the name

	withTimes bool
}

// Topic returns the topic with that name. It makes no call: the first write creates the topic, and
// until then reads fail with TOPIC_NOT_FOUND.
func (c *Client) Topic(name string) *Topic { return &Topic{client: c, named: true, name: name} }

// Log returns the topic that the Client's own methods use: "default", or the topic of the proxy's
// listener. It also works with servers that lack topics. It has no id and does not support conditional appends.
func (c *Client) Log() *Topic { return &Topic{client: c} }

// ID returns the id that Pin or WithID has set, or 0.
func (t *Topic) ID() uint64 { return t.id }

// WithID returns a Topic that reads records from, and deletes, only the topic with that id. If a new topic has taken
// the name, those calls fail with TOPIC_NOT_FOUND. A consumer that stores its offset should store the id beside it.
// Produces, offsets, cursors and queues ignore the id. A key's condition fails with CONFLICT.
func (t *Topic) WithID(id uint64) *Topic {
	pinned := *t
	pinned.id = id
	return &pinned
}

// WithTimes returns a Topic whose reads set each record's AppendTime and Due, as do those of its keys and cursors.
// A produce does not act on Due: to copy a scheduled job, pass that time to [Topic.Schedule].
func (t *Topic) WithTimes() *Topic {
	timed := *t
	timed.withTimes = true
	return &timed
}

// Pin is WithID with the id that the topic has at the moment. It returns t if t has an id already.
func (t *Topic) Pin(ctx context.Context) (*Topic, error) {
	if !t.named || t.id != 0 {
		return t, nil
	}
	res, err := t.offsets(ctx, nil)
	if err != nil {
		return nil, err
	}
	return t.WithID(res.GetTopicId()), nil
}

// Produce is [Client.Produce] for the topic.
func (t *Topic) Produce(ctx context.Context, record *logv1.Record) (uint64, error) {
	if !t.named {
		res, err := t.client.log.Produce(ctx, &logv1.ProduceRequest{Record: record})
		return res.GetOffset(), err
	}
	res, err := t.client.topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: t.name, Record: record})
	return res.GetOffset(), err
}

// Read is [Client.Read] for the topic.
func (t *Topic) Read(ctx context.Context, offset uint64) (*logv1.Record, error) {
	return t.read(ctx, offset, false)
}

// ReadLinearizable is [Client.ReadLinearizable] for the topic.
func (t *Topic) ReadLinearizable(ctx context.Context, offset uint64) (*logv1.Record, error) {
	return t.read(ctx, offset, true)
}

var errNoRecord = errors.New("the server sent no record")

func (t *Topic) read(ctx context.Context, offset uint64, linearizable bool) (_ *logv1.Record, err error) {
	var res *logv1.ConsumeResponse
	if t.named {
		res, err = t.client.topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: t.name, TopicId: t.id, Offset: offset, Linearizable: linearizable, WithTimes: t.withTimes})
	} else {
		res, err = t.client.log.Consume(ctx, &logv1.ConsumeRequest{Offset: offset, Linearizable: linearizable, WithTimes: t.withTimes})
	}
	if err == nil && res.GetRecord() == nil {
		err = errNoRecord
	}
	return res.GetRecord(), err
}

// Offsets is [Client.Offsets] for the topic.
func (t *Topic) Offsets(ctx context.Context) (Offsets, error) {
	res, err := t.offsets(ctx, nil)
	return Offsets{Lowest: res.GetLowest(), Next: res.GetNext()}, err
}

// StableOffsets is like [Topic.Offsets], but Next is the first record of an open Kafka transaction, if there is one. A reader gets
// all records below it without waiting. One that begins there misses no record that is committed later.
func (t *Topic) StableOffsets(ctx context.Context) (Offsets, error) {
	res, err := t.offsets(ctx, nil)
	return Offsets{Lowest: res.GetLowest(), Next: scan.ReadableEnd(res)}, err
}

// OffsetAt is [Client.OffsetAt] for the topic.
func (t *Topic) OffsetAt(ctx context.Context, at time.Time) (uint64, error) {
	ns := int64(at.Sub(time.Unix(0, 0))) // Sub saturates where UnixNano would overflow
	res, err := t.offsets(ctx, &syntax.Start{Time: time.Unix(0, ns)})
	if err != nil {
		return 0, err
	}
	if res.AtTime == nil {
		return 0, errors.New("the server cannot look up offsets by time")
	}
	return res.GetAtTime(), nil
}

// OffsetOf returns the offset at which a reader of one partition begins for a Bound. BeforeEnd(0) is the Next of [Topic.StableOffsets].
func (t *Topic) OffsetOf(ctx context.Context, b Bound) (uint64, error) {
	if !b.at.Time.IsZero() {
		return t.OffsetAt(ctx, b.at.Time)
	}
	res, err := t.offsets(ctx, &b.at)
	if err != nil {
		return 0, err
	}
	return apiconf.OffsetOf(b.at, res), nil
}

func (t *Topic) offsets(ctx context.Context, at *syntax.Start) (*logv1.TopicOffsetsResponse, error) {
	req := apiconf.OffsetsRequest(t.name, at)
	if t.named {
		return t.client.topics.GetOffsets(ctx, req)
	}
	res, err := t.client.log.GetOffsets(ctx, &logv1.GetOffsetsRequest{Time: req.Time, Last: req.GetLast()})
	if err != nil {
		return nil, err
	}
	return apiconf.TopicOffsets(res), nil
}
