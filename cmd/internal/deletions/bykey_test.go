package deletions

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the calls of "Cancel and move jobs by key" in docs/guides/scheduling.md, each with its effect on the model.

func (q *queue) withKey(key string) []*job {
	return filter(sorted(q.jobs), func(j *job) bool { return j.record.key == key })
}

// findKey compares the jobs of a key with the model. It returns whether the topic's index is usable.
func (w *world) findKey(t *topic, q *queue, key string) (isIndexed bool) {
	var found map[uint64]*logv1.Job
	w.callQueue("find key", t, q.name, key, func(ctx context.Context, cq *client.Queue) (err error) {
		found, err = readJobs(cq.JobsOfKey(ctx, key, client.JobFilter{}))
		return expect(err, apierr.ReasonNotRead) // the index is incomplete
	}, func() {
		isIndexed = true
		if time.Since(w.checkedAt) > 0 {
			return // jobs may have gone while the call waited for the index
		}
		t.dropForeign(q, found)
		var want []uint64
		for _, j := range q.withKey(key) {
			want = append(want, j.record.offset)
		}
		if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, want) {
			w.violation("wrong key", "queue %s/%s finds the jobs %v for %s, not %v", t.name, q.name, got, key, want)
		}
	})
	return isIndexed
}

func (w *world) cancelKey(t *topic, q *queue, key string) {
	if !w.findKey(t, q, key) {
		return
	}
	w.callQueue("cancel key", t, q.name, key, func(ctx context.Context, cq *client.Queue) error {
		_, err := cq.CancelKey(ctx, key)
		return err
	}, func() {
		for _, j := range q.withKey(key) {
			j.order(keyCancelled)
		}
	})
}

func (w *world) moveKey(t *topic, q *queue, key string, delay time.Duration) {
	if !w.findKey(t, q, key) {
		return
	}
	w.move("move key", t, q, q.withKey(key), delay, func(ctx context.Context, cq *client.Queue) (uint64, error) {
		return cq.MoveKey(ctx, client.After(delay), key)
	})
}

func (w *world) moveJob(t *topic, q *queue, j *job, delay time.Duration) {
	w.move("move", t, q, []*job{j}, delay, func(ctx context.Context, cq *client.Queue) (uint64, error) {
		return cq.Move(ctx, client.After(delay), j.record.offset)
	})
}

func (w *world) move(name string, t *topic, q *queue, chosen []*job, delay time.Duration, send func(context.Context, *client.Queue) (uint64, error)) {
	var listed map[uint64]*logv1.Job
	due := time.Now().Add(delay)
	w.callQueue(name, t, q.name, fmt.Sprint(len(chosen), " jobs by ", delay), func(ctx context.Context, cq *client.Queue) error {
		_, err := send(ctx, cq)
		if err != nil {
			return err
		}
		described, err := cq.Describe(ctx)
		if err == nil {
			listed, err = readJobs(readableJobs(ctx, w.cluster.leader().client, described))
		}
		return err
	}, func() {
		for _, j := range chosen {
			isMoved := listed[j.record.offset].GetState() == logv1.JobState_JOB_STATE_SCHEDULED
			if may, must := j.isMovable(); isMoved && !may || !isMoved && must {
				w.violation("wrong move", "moved is %t for %s", isMoved, describeJob(t, q, j))
			}
			if isMoved {
				w.noteMove(t, q, j, due)
			}
		}
	})
}

// isMovable follows the table in "Move a job". The model does not know why a tracked job is ready.
func (j *job) isMovable() (may, must bool) {
	if j.state == logv1.JobState_JOB_STATE_READY {
		return j.deliveries == 0, !j.isTracked || j.priority > 0 && j.deliveries == 0 && !j.wasReleased
	}
	must = j.isDead() || j.state == logv1.JobState_JOB_STATE_SCHEDULED
	return must, must
}

func (w *world) noteMove(t *topic, q *queue, j *job, due time.Time) {
	// "Without keep_unfinished, it must also come before retention deletes the job's record."
	if age := t.config.RetainAge; age > 0 && !w.mayKeepUnfinished(t) && due.Sub(j.record.appendedAt) > age+time.Second {
		w.violation("not refused", "the due time %v is too late for %s", due, describeJob(t, q, j))
	}
	j.reopen(due)
	j.priority = 0 // a job has a due time or a priority
	j.note("moved to %v", due)
}
