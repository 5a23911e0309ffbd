package client

import (
	"context"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Due is the time from which queues deliver a scheduled job. It is at most 366 days ahead, and within the topic's
// retention period. The zero value, like a past time, means now.
type Due struct {
	at    int64 // Unix nanoseconds; 0: delay applies
	delay time.Duration
}

// After returns the Due that lies d after the append, by the leader's clock.
func After(d time.Duration) Due { return Due{delay: d} }

// At returns the Due at t.
func At(t time.Time) Due {
	return Due{at: max(int64(t.Sub(time.Unix(0, 0))), 0)} // Sub saturates where UnixNano would overflow
}

// Schedule appends a record that queues deliver when it is due. Cursors and plain readers see it at once. The returned
// offset names the job, as in [Queue.Cancel]. Retries and errors are those of [Client.ProduceOnce], with a random request id.
// In a topic with several partitions, use [Topic.Add] to learn the job's partition too.
func (t *Topic) Schedule(ctx context.Context, due Due, rec *logv1.Record) (uint64, error) {
	offsets, err := t.client.Schedule(ctx, "", "", due, t.Part(rec))
	if err != nil {
		return 0, err
	}
	return offsets[0], nil
}

// Schedule is [Client.ProduceBatch] for records that queues deliver when they are due. Unless done is empty, it also
// finishes that input, as [Client.ProduceDone] does.
func (c *Client) Schedule(ctx context.Context, requestID, done string, due Due, parts ...*logv1.TopicRecords) ([]uint64, error) {
	return c.produceBatch(ctx, ProduceOptions{RequestID: requestID, Done: done, Due: &due}, parts)
}

func (d Due) scheduleRequest(done string, parts []*logv1.TopicRecords) *logv1.ScheduleRequest {
	req := &logv1.ScheduleRequest{Parts: parts, Done: done, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: longMillis(d.delay)}}
	if d.at != 0 {
		req.Due = &logv1.ScheduleRequest_At{At: d.at}
	}
	return req
}
