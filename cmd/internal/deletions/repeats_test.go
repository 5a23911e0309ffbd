package deletions

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the calls that must append a record exactly once: jobs with ids, redrives, and the outputs of batches.

const redrivePrefix = "redrive."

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
				r := &item{batch: batch, key: string(j.Record.Key), value: j.Record.Value, appendedAt: now, requestID: j.RequestId, priority: j.GetPriority()}
				r.schedule(time.Duration(j.GetDelayMs()) * time.Millisecond)
				t.append(r)
			}
		}
	})
}

// isAppended judges the result of a job, and returns whether it has a new record.
func (w *world) isAppended(t *topic, j *logv1.NewJob, got *logv1.AddJobResult) bool {
	first := slices.IndexFunc(t.records, func(r *item) bool { return r.requestID == j.RequestId })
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
	queue      string
	original   *item
	isRedriven bool   // a redrive has appended it
	wasSettled bool   // so a redrive may skip it
	settledIn  *queue // this queue certainly remembers that
}

// settle notes that no redrive should bring a dead job back: "A redrive skips settled letters: those whose dead jobs were
// cancelled, redriven, moved, erased or compacted, or run again by a rewind."
func (m *model) settle(q *queue, j *job) {
	if !j.isDead() {
		return
	}
	j.letter.wasSettled = true
	j.letter.settledIn = q
}

// reopen gives a job all its attempts again.
func (m *model) reopen(q *queue, j *job, due time.Time) {
	m.settle(q, j)
	*j = job{fate: j.fate, record: j.record, isTracked: true, dueAt: due, priority: j.priority, isUnread: j.isUnread, deliveredAt: j.deliveredAt}
}

// redrive appends the queue's next dead letter to its topic, if there is one.
func (w *world) redrive(t *topic, q *queue) {
	if t.config.KeepUnfinished {
		return // the client would wait while the topic is full
	}
	letters := w.topics[t.name+".dead"]
	var sent *item
	var isAppended bool
	w.call("redrive", t.name+"/"+q.name, func(ctx context.Context, cl *client.Client) error {
		n, err := cl.Topic(t.shown).Queue(q.name).Redrive(ctx, 1)
		if err != nil || n == 0 {
			return err
		}
		c, err := cl.Topic(letters.shown).Cursor(redrivePrefix + q.name).Describe(ctx)
		if err != nil {
			return err
		}
		sent = letters.records[c.Next-1]
		offsets, err := cl.Topic(t.shown).Offsets(ctx)
		isAppended = offsets.Next > t.next()
		return err
	}, func() {
		w.checkSkipped(t, letters, q, sent)
		if sent == nil {
			return
		}
		if l := sent.letter; l.queue != q.name || l.isRedriven || l.settledIn == q || sent.isErased {
			w.violation("repeated", "queue %s has got %s\nthe letter of %s", q.name, describeRecord(letters, sent), describeRecord(t, l.original))
		}
		sent.letter.isRedriven = true
		if !isAppended {
			w.noteRedriveInPlace(q, sent.letter)
			return
		}
		w.checkUnchangedKey(t, sent.letter)
		q.drop(letterRedriven, func(j *job) bool { return j.letter == sent.letter })
		t.append(&item{
			batch: t.next(), key: sent.key, value: sent.value, nulls: sent.nulls, copyOf: sent,
			maxSize: onlyQueueBytes + writerBytes, appendedAt: time.Now(), onlyQueue: q.name,
		})
	})
}

// noteRedriveInPlace follows a redrive that has run a dead job again, since its letter would undo a later change of its key.
// That appends nothing, so a deleted key stays deleted; checkKey sees to that.
func (w *world) noteRedriveInPlace(q *queue, l *letter) {
	j := q.jobs[l.original.offset]
	if j == nil || j.letter != l {
		w.violation("letter skipped", "queue %s has no job for the redriven letter of offset %d", q.name, l.original.offset)
	}
	w.reopen(q, j, time.Now())
	j.note("redriven in place")
}

// checkSkipped judges the letters before the one that a redrive has sent, or all if that is nil.
func (w *world) checkSkipped(t, letters *topic, q *queue, sent *item) {
	for _, r := range letters.readable() {
		switch l := r.letter; {
		case r == sent:
			return
		case l.queue != q.name || l.isRedriven || r.isErased:
		case l.settledIn == q:
			w.counts["settled letter"]++
		case w.mayBeOutdated(t, l):
			l.wasSettled = true // the cursor has passed it, whatever becomes of its topic
		case !l.wasSettled:
			w.violation("letter skipped", "queue %s has not got %s", q.name, describeRecord(letters, r))
		}
	}
}

// finishBatch appends the output for a cursor's records in [first, end), with the token that a proxy makes for them.
// It follows the table in docs/guides/exactly-once.md. The topic must have lost no record.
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
