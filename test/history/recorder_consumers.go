package history

import (
	"slices"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

// tokenEvent returns an event about the record that a token refers to. ok is false if it refers to no record.
func (r *Recorder) tokenEvent(op Op, token string) (_ Event, ok bool) {
	m, err := record.ParseToken("token", token)
	if err != nil || !m.Queue && m.Offset == 0 {
		return Event{}, false
	}
	if !m.Queue {
		m.Offset--
	}
	return Event{Op: op, Topic: r.topic(m.Topic), Consumer: m.Name, Queue: m.Queue, Offset: uint64(m.Offset)}, true
}

// beginFinish begins a Finish event for each token. batch is the batch number of the output that goes with the tokens,
// or 0. The returned function takes the error of the call, and ends the events as OK if the call has confirmed them.
// Otherwise their outcome stays unknown.
func (c *Conn) beginFinish(batch int32, tokens ...string) func(error) {
	var events []int
	for _, token := range tokens {
		if e, ok := c.r.tokenEvent(Finish, token); ok {
			e.Batch = batch
			events = append(events, c.begin(e))
		}
	}
	return func(err error) {
		if err == nil || apierr.ReasonOf(err) == apierr.ReasonAlreadyDone {
			for _, i := range events {
				c.end(i, c.r.now(), func(e *Event) { e.Outcome = OK })
			}
		}
	}
}

// recordTake records that a call or a stream, which began at start, has delivered rec with that token.
func (c *Conn) recordTake(start int64, stream int32, token string, rec *logv1.Record) {
	if e, ok := c.r.tokenEvent(Take, token); ok && rec != nil {
		e.Outcome, e.Conn, e.Stream, e.Start, e.End, e.Asked = OK, c.index, stream, start, c.r.now(), e.Offset
		e.setRecord(rec)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.events = append(c.events, e)
	}
}

// invokeConsumer makes a unary call, and records it if it is about a cursor or a queue.
func (c *Conn) invokeConsumer(args, reply any, call func() error) error {
	start, ended := c.r.now(), func(error) {}
	switch req := args.(type) {
	case *logv1.TopicConsumeRequest:
		c.beginFinish(0, req.GetDone()) // the answer does not confirm that the record is done
	case *logv1.CommitRequest:
		ended = c.beginFinish(0, req.GetDone())
	case *logv1.AckRequest:
		if slices.Contains([]logv1.AckAction{logv1.AckAction_ACK_ACTION_UNSPECIFIED, logv1.AckAction_ACK_ACTION_DONE}, req.GetAction()) {
			ended = c.beginFinish(0, req.GetReceipts()...)
		}
	}
	err := call()
	if ended(err); err != nil {
		return err
	}
	switch resp := reply.(type) {
	case *logv1.ConsumeResponse:
		c.recordTake(start, 0, resp.GetDone(), resp.GetRecord())
	case interface{ GetDeliveries() []*logv1.Delivery }:
		for _, d := range resp.GetDeliveries() {
			c.recordTake(start, 0, d.GetReceipt(), d.GetRecord())
		}
	}
	return nil
}
