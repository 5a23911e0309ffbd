package history

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Deleted notes that a topic was deleted, so later calls with its name refer to a new topic. No call for that name
// may be in progress.
func (r *Recorder) Deleted(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deletions[name]++
}

// topic returns the value of Event.Topic for the topic that currently has this name.
func (r *Recorder) topic(name string) string {
	if name == "" || name == record.DefaultTopic {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.deletions[name]; n > 0 {
		return fmt.Sprintf("%s#%d", name, n+1)
	}
	return name
}

// requestEvent returns the event that a request of Log or Topics begins. ok is false for other messages,
// and for a request with a cursor.
func (r *Recorder) requestEvent(request any) (e Event, ok bool) {
	switch req := request.(type) {
	case *logv1.ProduceRequest:
		e = produceEvent(req.GetRecord())
	case *logv1.TopicProduceRequest:
		e = produceEvent(req.GetRecord())
		e.Conditional, e.Asked = req.ExpectedOffset != nil, req.GetExpectedOffset()
	case *logv1.ConsumeRequest:
		e = Event{Op: Consume, Asked: req.GetOffset(), Linear: req.GetLinearizable()}
	case *logv1.TopicConsumeRequest:
		if req.GetCursor() != "" {
			return e, false
		}
		e = Event{Op: Consume, Asked: req.GetOffset(), Linear: req.GetLinearizable()}
	case *logv1.GetOffsetsRequest, *logv1.TopicOffsetsRequest:
		e = Event{Op: Ends}
	default:
		return e, false
	}
	if named, ok := request.(interface{ GetTopic() string }); ok {
		e.Topic = r.topic(named.GetTopic())
	}
	return e, true
}

// batchRequest is the request of ProduceBatch or Schedule.
type batchRequest interface {
	GetParts() []*logv1.TopicRecords
	GetDone() string
}

// partEvents returns a Produce event for each record of a part of that batch.
func (r *Recorder) partEvents(part *logv1.TopicRecords, batch int32) []Event {
	events := make([]Event, len(part.GetRecords()))
	for n, rec := range part.GetRecords() {
		e := produceEvent(rec)
		e.Topic, e.Batch = r.topic(part.GetTopic()), batch
		e.Conditional, e.Asked = n == 0 && part.ExpectedOffset != nil, part.GetExpectedOffset()
		events[n] = e
	}
	return events
}

// invokeBatch runs call(), which sends req, and records one Produce event for each record.
func (c *Conn) invokeBatch(ctx context.Context, req batchRequest, resp *logv1.ProduceBatchResponse, call func() error) error {
	number := c.r.batches.Add(1)
	parts := make([][]int, len(req.GetParts()))
	for p, part := range req.GetParts() {
		for _, e := range c.r.partEvents(part, number) {
			e.Key = c.key(ctx)
			i := c.begin(e)
			c.end(i, Forever, func(e *Event) { e.Job = c.r.scheduleOf(req, e.Start) })
			parts[p] = append(parts[p], i)
		}
	}
	ended := c.beginFinish(number, req.GetDone())
	err := call()
	ended(err)
	at := c.r.now()
	if err == nil && len(resp.GetOffsets()) != len(parts) {
		err = fmt.Errorf("the answer has %d offsets for %d parts", len(resp.GetOffsets()), len(parts))
	}
	for p, events := range parts {
		for n, i := range events {
			if err != nil {
				c.fail(i, at, err)
				continue
			}
			c.end(i, at, func(e *Event) { e.Outcome, e.Offset = OK, resp.GetOffsets()[p]+uint64(n) })
		}
	}
	return err
}

// fail ends event i with err. A conflict is also a linearizable answer about the end of its topic,
// which gets an event of its own. That holds only if a batch has one part for the topic.
func (c *Conn) fail(i int, at int64, err error) {
	info, _ := apierr.From(err)
	topic := c.r.topic(info.Metadata[apierr.KeyTopic])
	c.end(i, at, func(e *Event) {
		e.setError(err)
		if info.Reason == apierr.ReasonConflict && e.Conditional && e.Topic == topic {
			next, _ := info.Uint(apierr.KeyNext)
			c.events = append(c.events, Event{
				Op: Ends, Outcome: OK, Linear: true, Conditional: true, Conn: e.Conn, Topic: topic,
				Start: e.Start, End: at, Asked: e.Asked, Next: next, Key: e.Key,
			})
		}
	})
}
