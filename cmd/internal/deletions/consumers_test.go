package deletions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the calls about queues and cursors, each with its effect on the model.

func (w *world) callQueue(name string, t *topic, queue string, details any, send func(context.Context, *client.Queue) error, effect func()) {
	w.call(name, fmt.Sprintf("%s/%s %v", t.name, queue, details), func(ctx context.Context, cl *client.Client) error {
		return send(ctx, cl.Topic(t.shown).Queue(queue))
	}, effect)
}

// setQueue changes a queue, or creates it.
func (w *world) setQueue(t *topic, name string, c change) {
	w.callQueue("set queue", t, name, c, func(ctx context.Context, q *client.Queue) error {
		_, err := q.Ensure(ctx, c.queueSettings())
		return err
	}, func() {
		q := t.queues[name]
		if q == nil {
			q = w.addQueue(t, name)
			q.isOfReader = true
		}
		q.isOfReader = q.isOfReader && w.caller == reader
		next := withDefaults(changed(q.config, c))
		// Partitions share these settings, and the call names only one.
		if (next.RateLimit != q.config.RateLimit || next.Cron != q.config.Cron) && t.config.Partitions > 0 {
			w.violation("not refused", "queue %s/%s has %+v with %v", t.name, name, next, t.config)
		}
		w.countChanges("queue", q.config, next)
		q.configure(next)
	})
}

func (w *world) addQueue(t *topic, name string) *queue {
	if t.config.Keys == record.KeysNewest {
		w.violation("not refused", "topic %s has a queue and %v", t.name, t.config)
	}
	q := &queue{name: name, config: withDefaults(record.QueueConfig{}), jobs: map[uint64]*job{}}
	t.queues[name] = q
	t.restart(q, t.lowest)
	return q
}

// receiveUnknown receives from a queue that does not exist. That runs every retained job again, unless queues.create forbids it,
// or the queue was deleted: "Its workers then fail with QUEUE_NOT_FOUND".
func (w *world) receiveUnknown(t *topic, name string) {
	if t.queues[name] != nil {
		return
	}
	create := w.cluster.leader().file.Queues.Create
	wasDeleted := slices.Contains(w.topics[t.base()].deletedQueues, name)
	isForbidden := create != nil && !*create || wasDeleted
	var deliveries []*logv1.Delivery
	w.callQueue("receive unknown", t, name, "", func(ctx context.Context, cq *client.Queue) (err error) {
		deliveries, err = cq.Receive(ctx, client.ReceiveOptions{})
		if !isForbidden {
			return err
		}
		if apierr.ReasonOf(err) != apierr.ReasonQueueNotFound {
			w.violation("not refused", "no worker may create %s/%s (deleted: %t), but one has got %v", t.name, name, wasDeleted, err)
		}
		w.countIf("spared deleted queue", wasDeleted)
		return expect(err, apierr.ReasonQueueNotFound)
	}, func() { w.noteDeliveries(t, w.addQueue(t, name), deliveries) })
}

// restart gives a queue a new job for each readable record from an offset on.
func (t *topic) restart(q *queue, from uint64) {
	q.start = from
	q.reached = from
	for _, r := range filter(t.records[from:], (*item).isReadable) {
		q.add(r, true)
	}
}

func (w *world) deleteQueue(t *topic, q *queue) {
	w.callQueue("delete queue", t, q.name, "", func(ctx context.Context, cq *client.Queue) error { return cq.Delete(ctx) }, func() {
		delete(t.queues, q.name)
		first := w.topics[t.base()]
		first.deletedQueues = append(slices.Clip(first.deletedQueues), q.name)
	})
}

// outcome is what a worker does with a job.
type outcome string

const (
	ack     outcome = "ack"
	retry   outcome = "retry"
	release outcome = "release"
	giveUp  outcome = "give up"
	freeKey outcome = "free key" // it deletes the job's key with its receipt, as for a unique job
	abandon outcome = "abandon"  // the lease expires
)

// work receives one job for each outcome, if there are as many.
func (w *world) work(t *topic, q *queue, outcomes ...outcome) {
	w.workWithDelays(t, q, []time.Duration{0, 20 * time.Second, time.Hour}, outcomes...)
}

// workWithDelays is work with a choice of delays for a retry or a release.
func (w *world) workWithDelays(t *topic, q *queue, delays []time.Duration, outcomes ...outcome) {
	var deliveries []*logv1.Delivery
	w.callQueue("receive", t, q.name, outcomes, func(ctx context.Context, cq *client.Queue) (err error) {
		deliveries, err = cq.Receive(ctx, client.ReceiveOptions{Max: uint32(len(outcomes))})
		return err
	}, func() { w.noteDeliveries(t, q, deliveries) })
	for i, d := range deliveries {
		switch j := q.jobs[d.Record.Offset]; {
		case j == nil, outcomes[i] == abandon:
		case outcomes[i] == freeKey:
			w.finishUnique(t, j, d.Receipt)
		default:
			w.finish(t, q, j, d.Receipt, outcomes[i], pick(w, delays...))
		}
	}
}

func (w *world) noteDeliveries(t *topic, q *queue, deliveries []*logv1.Delivery) {
	for _, d := range deliveries {
		j := q.jobs[d.Record.Offset]
		if j == nil || j.isDead() {
			w.violation("exists again", "queue %s has delivered %s", q.name, describeRecord(t, t.records[d.Record.Offset]))
		}
		w.checkContent(t, j.record, d.Record)
		w.checkTurn(t, q, j)
		w.checkRate(t, q)
		j.note("delivered")
		j.deliveries++
		j.deliveredAt = len(w.steps)
		j.isUnread = false
		if !j.isTracked {
			q.reached = max(q.reached, j.record.offset+1)
		}
		j.isTracked = true
	}
}

func (w *world) finish(t *topic, q *queue, j *job, receipt string, o outcome, delay time.Duration) {
	var results []logv1.AckResult
	w.callQueue(string(o), t, q.name, j.record.offset, func(ctx context.Context, cq *client.Queue) (err error) {
		switch o {
		case ack:
			results, err = cq.Ack(ctx, receipt)
		case retry:
			results, err = cq.Retry(ctx, delay, "failed", receipt)
		case release:
			results, err = cq.Release(ctx, delay, receipt)
		default:
			results, err = cq.GiveUp(ctx, "hopeless", receipt)
		}
		return err
	}, func() {
		j.note("%s: %v", o, results[0])
		switch {
		case results[0] != logv1.AckResult_ACK_RESULT_OK:
		case o == ack:
			j.order(acked)
		case o == release:
			j.deliveries--
			j.wasReleased = true
		case o == giveUp:
			j.isGivenUp = true
		}
	})
}

func (w *world) cancel(t *topic, q *queue, j *job) {
	w.callQueue("cancel", t, q.name, j.record.offset, func(ctx context.Context, cq *client.Queue) error {
		_, err := cq.Cancel(ctx, j.record.offset)
		return err
	}, func() { j.order(cancelled) })
}

func (w *world) runNow(t *topic, q *queue, j *job) {
	w.callQueue("run", t, q.name, j.record.offset, func(ctx context.Context, cq *client.Queue) error {
		_, err := cq.RunNow(ctx, j.record.offset)
		return err
	}, func() {
		if j.isDead() || j.state == logv1.JobState_JOB_STATE_SCHEDULED {
			j.reopen(time.Now())
			j.note("made ready")
		}
	})
}

func (w *world) purge(t *topic, q *queue, before uint64) {
	w.callPurge("purge", t, q, before, func(j *job) bool { return j.record.offset < before }, func(ctx context.Context, cq *client.Queue) error {
		_, err := cq.PurgeBefore(ctx, before)
		return err
	})
}

// purgeByAge does what "logd queue purge -before" does with an age.
func (w *world) purgeByAge(t *topic, q *queue, age time.Duration) {
	at := time.Now().Add(-age - time.Second/10) // no record has exactly that time
	w.callPurge("purge by age", t, q, age, func(j *job) bool { return j.record.appendedAt.Before(at) }, func(ctx context.Context, cq *client.Queue) error {
		before, err := cq.OffsetAt(ctx, at)
		if err != nil {
			return err
		}
		_, err = cq.PurgeBefore(ctx, before)
		return err
	})
}

// callPurge follows: at queues.max_jobs, a purge "may fail behind the first open record, after it has cancelled the earlier jobs".
func (w *world) callPurge(name string, t *topic, q *queue, details any, isNamed func(*job) bool, send func(context.Context, *client.Queue) error) {
	isPurged := func(j *job) bool { return !j.isDead() && isNamed(j) }
	w.callQueue(name, t, q.name, details, func(ctx context.Context, cq *client.Queue) error {
		err := send(ctx, cq)
		if err == nil || !isRefusal(err) || !w.hasTransaction(t) {
			return err
		}
		for _, j := range q.jobs {
			if isPurged(j) {
				j.allow(purged)
			}
		}
		return err
	}, func() { q.drop(purged, isPurged) })
}

func (w *world) rewind(t *topic, q *queue, to uint64) {
	w.callQueue("rewind", t, q.name, to, func(ctx context.Context, cq *client.Queue) error {
		_, err := cq.Rewind(ctx, to)
		return err
	}, func() {
		for offset, j := range q.jobs {
			switch {
			case offset >= to:
			case to == t.lowest && to < t.next(): // "A rewind to the topic's lowest offset keeps all"
				j.rewind()
			default:
				j.order(rewound)
			}
		}
		t.restart(q, to)
	})
}

// rewind gives a pinned job the due time and the priority of its record again.
func (j *job) rewind() {
	j.reopen(j.record.dueAt)
	j.priority = j.record.priority
	j.note("rewound")
}

// rewindToEarliest does what the command and the HTTP API do. It keeps all pinned jobs.
func (w *world) rewindToEarliest(t *topic, q *queue) {
	w.call("rewind to earliest", t.name+"/"+q.name, func(ctx context.Context, cl *client.Client) error {
		move := jobrange.Move{Kind: jobrange.QueueRewind, Topic: t.shown, Name: q.name}
		if _, err := move.Preview(ctx, jobrange.Over(cl.Conn()), syntax.Start{}); err != nil {
			return err
		}
		_, err := logv1.NewJobsClient(cl.Conn()).Rewind(ctx, move.QueueRequest())
		return err
	}, func() {
		for _, j := range q.jobs {
			j.rewind()
		}
		t.restart(q, t.lowest)
	})
}

// rewindCursor moves a cursor, or creates it.
func (w *world) rewindCursor(t *topic, name string, to uint64) {
	w.call("rewind cursor", fmt.Sprintf("%s/%s %d", t.name, name, to), func(ctx context.Context, cl *client.Client) error {
		_, err := cl.Topic(t.shown).Cursor(name).Rewind(ctx, to)
		return err
	}, func() {
		w.checkUnused(t, name)
		isAddedToGroup := t.cursors[name] == nil && w.isFromGroup(t, name)
		t.supersede(name)
		t.moveCursor(name, to, false)
		if isAddedToGroup {
			t.cursors[name].isFromGroup = true
		}
	})
}

// moveCursor moves a cursor to another offset than the next, or creates it.
func (t *topic) moveCursor(name string, to uint64, isByGroup bool) {
	c := &cursor{next: to, keys: map[string]*item{}, isFromGroup: isByGroup, isMovedByGroup: isByGroup}
	if old := t.cursors[name]; old != nil {
		c.isFromGroup = old.isFromGroup
		c.mayBeStopped = old.mayBeStopped && isByGroup
	}
	t.cursors[name] = c
}

func (w *world) deleteCursor(t *topic, name string) {
	w.call("delete cursor", t.name+"/"+name, func(ctx context.Context, cl *client.Client) error {
		return cl.Topic(t.shown).Cursor(name).Delete(ctx)
	}, func() {
		w.checkUnused(t, name)
		delete(t.cursors, name)
		t.supersede(name)
	})
}

// readCursor reads one record, and commits it.
func (w *world) readCursor(t *topic, name string) {
	c := t.cursors[name]
	want := t.firstFrom(c.next)
	if want == nil && t.hasPending(name) {
		return // the model cannot tell whether a commit without a record moves the cursor, and so replaces that offset
	}
	w.call("read cursor", t.name+"/"+name, func(ctx context.Context, cl *client.Client) error {
		res, err := cl.Topic(t.shown).Cursor(name).Next(ctx, "", 0)
		info, _ := apierr.From(err)
		missed, hasMissed := errors.AsType[apierr.TombstonesMissed](info.Err())
		w.countIf("cursor stopped by a restore", c.isStopped)
		if missed.IsRestored && !c.mayBeStopped || c.isStopped && err == nil {
			w.violation("wrong stop", "%s/%s after a restore: %v", t.name, name, err)
		}
		if hasMissed && !missed.IsRestored && len(filter(t.records, func(r *item) bool { return r.isTombstone })) == 0 {
			w.violation("wrong cursor", "%s/%s: %v", t.name, name, err)
		}
		if err != nil {
			return err
		}
		if (res.Record == nil) != (want == nil) || want != nil && res.Record.Offset != want.offset {
			w.violation("wrong cursor", "%s/%s at %d has read %.40v", t.name, name, c.next, res.Record)
		}
		return cl.Topic(t.shown).Cursor(name).Commit(ctx, res.Done)
	}, func() {
		for _, r := range c.keys {
			tombstone := r.deletedBy
			if tombstone != nil && tombstone.offset >= t.lowest && !tombstone.isReadable() && tombstone.replacedBy == nil {
				w.violation("tombstone missed", "cursor %s has passed %s", name, describeRecord(t, tombstone))
			}
		}
		c.mayHaveMoved = true
		if want != nil {
			c.isMovedByGroup = false
			c.next = want.offset + 1
			c.keys[want.key] = want
			t.supersede(name)
		}
	})
}
