package deletions

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the calls that must append a record exactly once, jobs with ids and the outputs of batches, and the
// redrives, which must append nothing.

const redrivePrefix = "redrive."

type requestID struct{ principal, id string }

// newJob returns a job with an id, and a forged writer. A priority of 0 is none.
func newJob(t *topic, key string, priority uint32, delay time.Duration) *logv1.NewJob {
	j := &logv1.NewJob{Topic: t.shown, RequestId: rand.Text(), Record: &logv1.Record{
		Key: []byte(key), Value: []byte(rand.Text()), Headers: []*logv1.Header{{Key: "logd-writer", Value: []byte("forged")}},
	}}
	if priority > 0 {
		j.Due = &logv1.NewJob_Priority{Priority: priority}
	} else if delay > 0 {
		j.Due = &logv1.NewJob_DelayMs{DelayMs: uint64(delay.Milliseconds())}
	}
	return j
}

// add sends the topic's earlier jobs again, and some new ones. No id expires: "The newest 65,536 ids are always kept."
func (w *world) add(t *topic, fresh ...*logv1.NewJob) {
	const maxRetried = 8
	jobs := slices.Concat(t.requests[max(0, len(t.requests)-maxRetried):], fresh)
	t.requests = jobs
	for _, j := range jobs {
		j.Topic = t.shown // the topic may have grown
	}
	var res *logv1.AddJobsResponse
	now := time.Now()
	w.call("add", fmt.Sprintf("%s at %d: %d jobs, %d new", t.name, t.next(), len(jobs), len(fresh)), func(ctx context.Context, cl *client.Client) (err error) {
		res, err = logv1.NewJobsClient(cl.Conn()).Add(ctx, &logv1.AddJobsRequest{Jobs: jobs})
		return err
	}, func() {
		batch := t.next()
		for i, j := range jobs {
			if w.isAppended(t, j, res.Results[i]) {
				r := &item{batch: batch, key: string(j.Record.Key), value: j.Record.Value, appendedAt: now, requestID: requestID{w.caller, j.RequestId}, priority: j.GetPriority()}
				r.schedule(time.Duration(j.GetDelayMs()) * time.Millisecond)
				r.isUnclaimed = !r.dueAt.IsZero() && len(t.queues) == 0
				t.append(r)
			}
		}
	})
}

// produceOnce sends a job's record and request id with Produce.
func (w *world) produceOnce(t *topic, j *logv1.NewJob) {
	var got logv1.AddJobResult
	now := time.Now()
	w.call("produce once", fmt.Sprintf("%s at %d: %s", t.name, t.next(), j.RequestId), func(ctx context.Context, cl *client.Client) error {
		ctx = metadata.AppendToOutgoingContext(ctx, "logd-request-id", j.RequestId)
		res, err := logv1.NewTopicsClient(cl.Conn()).Produce(ctx, &logv1.TopicProduceRequest{Topic: t.shown, Record: j.Record})
		if apierr.ReasonOf(err) == apierr.ReasonRequestIDReused {
			w.violation("request id taken", "%s has used %q for no other record: %v", w.caller, j.RequestId, err)
		}
		got.Offset, got.Duplicate = res.GetOffset(), res.GetDuplicate()
		return err
	}, func() {
		if w.isAppended(t, j, &got) {
			t.append(&item{batch: t.next(), key: string(j.Record.Key), value: j.Record.Value, appendedAt: now, requestID: requestID{w.caller, j.RequestId}})
		}
	})
}

// isAppended judges the result of a job, and returns whether it has a new record.
func (w *world) isAppended(t *topic, j *logv1.NewJob, got *logv1.AddJobResult) bool {
	first := slices.IndexFunc(t.records, func(r *item) bool { return r.requestID == requestID{w.caller, j.RequestId} })
	switch {
	case got.Error != nil:
		reason := apierr.Reason(got.Error.Reason)
		isRefused := isRefusal(status.Error(codes.Code(got.Error.Code), "")) || reason == apierr.ReasonOverloaded
		if !isRefused || reason == apierr.ReasonRequestIDReused {
			w.violation("call failed", "a job of %s with the earlier offset %d: %v", t.name, first, got.Error)
		}
		w.logf("  refused: %s", got.Error.Message)
		return false
	case first >= 0:
		if !got.Duplicate || got.Offset != uint64(first) {
			w.violation("repeated", "the result is %v for a retry of %s", got, describeRecord(t, t.records[first]))
		}
		w.counts["duplicate"]++
		return false
	case got.Duplicate || got.Offset != t.next():
		w.violation("wrong end", "the result is %v for the new job %d of %s", got, t.next(), t.name)
	}
	return true
}

// letter is what a redrive must know of a dead letter.
type letter struct {
	queue    string
	original *item
}

// reopen gives a job all its attempts again.
func (j *job) reopen(due time.Time) {
	*j = job{fate: j.fate, record: j.record, isTracked: true, dueAt: due, priority: j.priority, isUnread: j.isUnread, deliveredAt: j.deliveredAt}
}

// redrive tries to send a dead letter back as a client of v0.5.0 does, and then runs all its dead jobs again. "Nothing
// is appended", so the check after each call finds the topic's end where it was.
func (w *world) redrive(t *topic, q *queue) {
	w.appendLetter(t, q)
	w.callQueue("redrive", t, q.name, "", func(ctx context.Context, cq *client.Queue) error {
		_, err := cq.RedriveDead(ctx, client.RedriveOptions{})
		return err
	}, func() {
		for _, j := range q.jobs {
			if j.isDead() {
				j.reopen(time.Now())
				j.note("redriven")
			}
		}
	})
}

// appendLetter asks to append the first dead letter to its topic, with the token of the queue's redrive cursor.
func (w *world) appendLetter(t *topic, q *queue) {
	letters := w.topics[t.name+".dead"]
	w.call("append letter", t.name+"/"+q.name, func(ctx context.Context, cl *client.Client) error {
		res, err := cl.Topic(letters.shown).Cursor(redrivePrefix+q.name).Next(ctx, "", 0)
		if err != nil || res.Record == nil {
			return err
		}
		again := &logv1.Record{Key: res.Record.Key, Value: res.Record.Value}
		_, err = cl.ProduceDone(ctx, "", res.Done, cl.Topic(t.shown).Part(again))
		if err == nil {
			w.violation("repeated", "a redrive has appended %s", describeRecord(letters, letters.records[res.Record.Offset]))
		}
		if apierr.ReasonOf(err) != apierr.ReasonInvalid {
			return err
		}
		w.counts["letter refused"]++
		return nil
	}, func() {})
}

// finishBatch appends the output for a cursor's records in [first, end), with the token that a proxy makes for them.
// It follows the table of batches in docs/guides/reading.md. The topic must have lost no record.
func (w *world) finishBatch(t *topic, name string, first, end uint64) {
	c := t.cursors[name]
	var want apierr.Reason
	if c.next >= end {
		want = apierr.ReasonAlreadyDone
	} else if c.next > first {
		want = apierr.ReasonCursorMoved
	}
	output := &logv1.Record{Value: []byte(rand.Text())}
	w.call("finish batch", fmt.Sprintf("%s/%s [%d, %d)", t.name, name, first, end), func(ctx context.Context, cl *client.Client) error {
		res, err := cl.Topic(t.shown).Cursor(name).Next(ctx, "", 0)
		if err != nil {
			return err
		}
		if !res.BatchTokens {
			w.violation("wrong cursor", "%s/%s does not offer the tokens of batches", t.name, name)
		}
		token, err := record.ParseToken("done", res.Done)
		if err != nil {
			return err
		}
		token.Whole = record.Whole{} // as for a partition's name
		token.Offset = record.Offset(end)
		token.Span = end - first
		_, err = cl.ProduceDone(ctx, "", token.Token(), cl.Topic(t.shown).Part(output))
		if apierr.ReasonOf(err) != want {
			w.violation("wrong batch", "cursor %s/%s is at %d, and the append has got %v in place of %q", t.name, name, c.next, err, want)
		}
		return err
	}, func() {
		c.next = end
		t.append(&item{batch: t.next(), value: output.Value, appendedAt: time.Now()})
	})
}
