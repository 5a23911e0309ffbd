package history

import (
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// tokenEvent returns an event about the record that a token refers to. ok is false if it refers to no record.
// It ignores the epoch, which differs from record to record (record.CheckOf).
func (r *Recorder) tokenEvent(op Op, token string) (_ Event, ok bool) {
	m, err := record.ParseToken("token", token)
	if err != nil || !m.Queue && m.Offset == 0 {
		return Event{}, false
	}
	e := Event{Op: op, Topic: r.topic(m.Topic), Consumer: m.Name, Queue: m.Queue, Offset: uint64(m.Offset)}
	if m.Queue {
		e.Job = &Job{Lease: m.Term, Attempt: int(m.Attempt)}
	} else {
		e.Offset--
	}
	return e, true
}

// beginFinish begins a Finish event for a token. batch is the batch number of the output that goes with the token,
// or 0. The returned function takes the error of the call, and ends the event as OK if the call has confirmed it.
// Otherwise its outcome stays unknown.
func (c *Conn) beginFinish(batch int32, token string) func(error) {
	e, ok := c.r.tokenEvent(Finish, token)
	if !ok {
		return func(error) {}
	}
	e.Batch = batch
	i := c.begin(e)
	return func(err error) {
		if err == nil {
			c.endAck(i, logv1.AckResult_ACK_RESULT_OK, 0)
		} else if apierr.ReasonOf(err) == apierr.ReasonAlreadyDone {
			c.endAck(i, logv1.AckResult_ACK_RESULT_ALREADY_DONE, 0)
		}
	}
}

// recordTake records that a call or a stream, which began at start, has delivered rec with that token. job is nil for a cursor.
func (c *Conn) recordTake(start int64, stream int32, token string, rec *logv1.Record, job *Job) {
	if e, ok := c.r.tokenEvent(Take, token); ok && rec != nil {
		e.Outcome, e.Stream, e.Start, e.End, e.Asked = OK, stream, start, c.r.now(), e.Offset
		e.setRecord(rec)
		if e.Queue && job != nil {
			job.Lease, e.Job = e.Job.Lease, job
		}
		c.add(e)
	}
}

// invokeConsumer makes a unary call, and records it if it is about a cursor or a queue.
func (c *Conn) invokeConsumer(args, reply any, call func() error) error {
	start := c.r.now()
	ended := func(error) {}
	switch req := args.(type) {
	case *logv1.TopicConsumeRequest:
		c.beginFinish(0, req.GetDone()) // the answer does not confirm that the record is done
	case *logv1.CommitRequest:
		ended = c.beginFinish(0, req.GetDone())
	case queueRequest:
		return c.invokeQueue(req, reply, call)
	}
	err := call()
	ended(err)
	if resp, ok := reply.(*logv1.ConsumeResponse); ok && err == nil {
		c.recordTake(start, 0, resp.GetDone(), resp.GetRecord(), nil)
	}
	return err
}
