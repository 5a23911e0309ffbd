package history

import (
	"math"
	"strconv"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// queueRequest is any request that names a queue.
type queueRequest interface {
	GetTopic() string
	GetQueue() string
}

var ackOps = map[logv1.AckAction]Op{
	logv1.AckAction_ACK_ACTION_UNSPECIFIED: Finish,
	logv1.AckAction_ACK_ACTION_DONE:        Finish,
	logv1.AckAction_ACK_ACTION_RETRY:       Retry,
	logv1.AckAction_ACK_ACTION_GIVE_UP:     GiveUp,
	logv1.AckAction_ACK_ACTION_EXTEND:      Extend,
}

func millis[T uint32 | uint64](ms T) time.Duration { return time.Duration(ms) * time.Millisecond }

// scheduleOf returns the delay of a Schedule that begins at start, and nil for another request.
func (r *Recorder) scheduleOf(request batchRequest, start int64) *Job {
	switch req, ok := request.(*logv1.ScheduleRequest); {
	case !ok:
		return nil
	case req.GetAt() != 0:
		return &Job{Duration: time.Duration(req.GetAt() - r.began.UnixNano() - start)}
	default:
		return &Job{Duration: millis(req.GetDelayMs())}
	}
}

// AddLetter records a dead letter of a topic's queue. Read the letters without recording, since no client has sent them.
func (c *Conn) AddLetter(topic string, letter *logv1.Record) error {
	headers := map[string]string{}
	for _, h := range letter.GetHeaders() {
		headers[h.GetKey()] = string(h.GetValue())
	}
	offset, err := strconv.ParseUint(headers[record.HeaderDeadOffset], 10, 64)
	if err == nil {
		c.add(Event{Op: Letter, Outcome: OK, End: c.r.now(), Topic: c.r.topic(topic), Consumer: headers[record.HeaderDeadQueue], Queue: true, Offset: offset, Job: &Job{}})
	}
	return err
}

// invokeQueue makes and records a call for a queue. After an error, its events may take effect at any later time.
func (c *Conn) invokeQueue(req queueRequest, reply any, call func() error) error {
	e := Event{Start: c.r.now(), Topic: c.r.topic(req.GetTopic()), Consumer: req.GetQueue(), Queue: true, Job: &Job{}}
	events := c.beginQueue(req, e)
	if err := call(); err != nil {
		return err
	}
	switch resp := reply.(type) {
	case *logv1.ReceiveResponse:
		c.recordDeliveries(e.Start, req, resp.GetDeliveries())
	case *logv1.AckResponse:
		for n, i := range events[:min(len(events), len(resp.GetResults()))] {
			c.endAck(i, resp.GetResults()[n], millis(resp.GetLeaseMs()))
		}
		c.recordDeliveries(e.Start, req, resp.GetDeliveries())
	case *logv1.ChangeJobsResponse:
		for _, i := range events {
			c.end(i, c.r.now(), func(e *Event) {
				if e.Op != Redrive || resp.GetCount() == uint64(len(events)) {
					e.Outcome = OK
				}
			})
		}
	case *logv1.Queue:
		s := resp.GetSettings()
		e.Op, e.Outcome, e.End, e.Job = Settings, OK, c.r.now(), &Job{
			Duration: millis(s.GetLeaseMs()), ByKey: s.GetByKey(),
			MaxAttempts: int(s.GetMaxAttempts()), MaxInFlight: int(s.GetMaxInFlight()), Backoff: millis(s.GetBackoffMs()),
		}
		c.add(e)
	}
	return nil
}

// beginQueue begins the events of a request, and returns those that its response ends. e names the queue.
func (c *Conn) beginQueue(request queueRequest, e Event) (events []int) {
	begin := func(op Op, from, next uint64) int {
		e.Op = op
		e.Offset = from
		e.Next = next
		return c.begin(e)
	}
	switch req := request.(type) {
	case *logv1.AckRequest:
		return c.beginAcks(ackOps[req.GetAction()], req.GetReceipts(), millis(req.GetDelayMs()), req.GetDelayMs() == 0)
	case *logv1.RetryRequest:
		return c.beginAcks(Retry, req.GetReceipts(), millis(req.GetDelayMs()), req.DelayMs == nil)
	case *logv1.ReleaseRequest:
		return c.beginAcks(Release, req.GetReceipts(), millis(req.GetDelayMs()), false)
	case *logv1.CancelJobsRequest:
		for _, offset := range req.GetOffsets() {
			events = append(events, begin(Cancel, offset, offset+1))
		}
	case *logv1.RedriveJobsRequest:
		if req.GetAllDead() {
			return []int{begin(RedriveDead, 0, math.MaxUint64)}
		}
		for _, offset := range req.GetOffsets() {
			events = append(events, begin(Redrive, offset, offset+1))
		}
	case *logv1.PurgeQueueRequest:
		e.Job.SparesDead = true
		if req.Before == nil {
			begin(Cancel, 0, math.MaxUint64) // the response does not say where the topic ended
		} else if req.GetBefore() > 0 {
			return []int{begin(Cancel, 0, req.GetBefore())}
		}
	}
	return events
}

func (c *Conn) beginAcks(op Op, receipts []string, delay time.Duration, usesBackoff bool) (events []int) {
	for _, receipt := range receipts {
		if e, ok := c.r.tokenEvent(op, receipt); ok && e.Queue {
			e.Job.Duration = delay
			e.Job.UsesBackoff = usesBackoff && op == Retry
			events = append(events, c.begin(e))
		}
	}
	return events
}

// endAck ends event i with the result for its token. lease applies to Extend.
func (c *Conn) endAck(i int, result logv1.AckResult, lease time.Duration) {
	c.end(i, c.r.now(), func(e *Event) {
		if result == logv1.AckResult_ACK_RESULT_STALE {
			e.Outcome = Refused
		} else if result == logv1.AckResult_ACK_RESULT_OK || e.Op == Finish {
			e.Outcome = OK
		}
		if e.Queue {
			e.Job = new(*e.Job)
			e.Job.SparesDead = result == logv1.AckResult_ACK_RESULT_ALREADY_DONE
			if e.Op == Extend {
				e.Job.Duration = lease
			}
		}
	})
}

func (c *Conn) recordDeliveries(start int64, req queueRequest, deliveries []*logv1.Delivery) {
	for _, d := range deliveries {
		job := &Job{Attempt: int(d.GetAttempt()), Duration: millis(d.GetLeaseMs())}
		if named, ok := req.(interface{ GetWorker() string }); ok {
			job.Worker = named.GetWorker()
		}
		if key := d.GetRecord().GetKey(); len(key) > 0 {
			job.Key = Sum(&logv1.Record{Key: key})
		}
		c.recordTake(start, 0, d.GetReceipt(), d.GetRecord(), job)
	}
}
