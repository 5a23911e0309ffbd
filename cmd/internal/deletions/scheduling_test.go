package deletions

import (
	"cmp"
	"maps"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// This file has the rules of docs/guides/scheduling.md.

const (
	// frequentCron is the only expression here that ticks within a seed.
	frequentCron = "@every 3s"
	tickInterval = 3 * time.Second
	// onlyQueueBytes is the most that the header logd-only-queue adds to a record here.
	onlyQueueBytes = 40
)

// onlyQueueOf returns the one queue that gets a tick, or "".
func onlyQueueOf(r *logv1.Record) string {
	_, name, _ := strings.Cut(cmp.Or(headersOf(r, "logd-only-queue")...), "/")
	return name
}

// isFor follows: the header "logd-only-queue: <topic>/<queue> makes other queues skip it". Those are the queues of that topic.
func (r *item) isFor(q *queue) bool { return r.onlyQueue == "" || r.onlyQueue == q.name }

// dropForeign takes the records for other queues out of a list: "Those count as its lag until a worker passes them."
func (t *topic) dropForeign(q *queue, listed map[uint64]*logv1.Job) {
	maps.DeleteFunc(listed, func(offset uint64, j *logv1.Job) bool {
		return !t.records[offset].isFor(q) && j.State == logv1.JobState_JOB_STATE_READY
	})
}

func (q *queue) configure(c record.QueueConfig) {
	// "Changing the expression or the zone starts a new series. Setting the same values again does not."
	if c.Cron != q.config.Cron || c.CronZone != q.config.CronZone {
		q.lastTick = time.Now().Truncate(time.Second)
	}
	if c.RateLimit != q.config.RateLimit || c.RatePeriod != q.config.RatePeriod || c.RateBurst != q.config.RateBurst {
		q.leasedAt = nil
	}
	if q.config.Paused || q.config.SkipOverlap {
		q.resumedAt = time.Now()
	}
	q.config = c
}

func (q *queue) isTicking() bool { return q.config.Cron == frequentCron && !q.config.Paused }

// checkTicks accepts the periodic jobs that the cluster has appended: "A tick adds one job, also through a failover."
func (w *world) checkTicks(t *topic, s *seenTopic) {
	for s.records[t.next()] != nil {
		got := s.records[t.next()]
		q := t.queues[onlyQueueOf(got)]
		tick, err := time.Parse(time.RFC3339, string(got.Value))
		appendedAt := time.Unix(0, got.AppendTime)
		switch {
		case err != nil || q == nil || !q.isTicking() || tick.After(appendedAt):
			w.violation("appended without a cause", "record %d of topic %s: %.40q", got.Offset, t.name, got.Value)
		case tick.Sub(q.lastTick) < tickInterval:
			w.violation("repeated", "queue %s/%s has the tick %v after %v", t.name, q.name, tick, q.lastTick)
		case appendedAt.Sub(tick) > 2*tickInterval: // "Missed ticks become one job, with the time of the newest."
			w.violation("repeated", "queue %s/%s has the missed tick %v", t.name, q.name, tick)
		}
		w.counts["tick"]++
		q.lastTick = tick
		t.append(&item{batch: t.next(), value: got.Value, maxSize: onlyQueueBytes, appendedAt: appendedAt, onlyQueue: q.name, isFromCluster: true})
	}
	for _, q := range t.queues {
		if q.isTicking() && !q.config.SkipOverlap && min(time.Since(q.lastTick), time.Since(q.resumedAt), time.Since(w.calmSince)) > 3*tickInterval {
			w.violation("tick missed", "queue %s/%s has had none since %v", t.name, q.name, q.lastTick)
		}
	}
}

// checkWaiting checks that a job is scheduled until it is due, and keeps its priority.
func (w *world) checkWaiting(t *topic, q *queue, j *job, got *logv1.Job) {
	isScheduled := got.State == logv1.JobState_JOB_STATE_SCHEDULED
	if isScheduled && time.Since(j.dueAt) > shortWhile || !isScheduled && time.Until(j.dueAt) > time.Second {
		w.violation("wrong due time", "it should be %v for %s", j.dueAt, describeJob(t, q, j))
	}
	if got.State != logv1.JobState_JOB_STATE_READY {
		return // only a ready job shows its priority
	}
	j.isUnread = j.isUnread && got.Priority != j.priority
	if got.Priority != j.priority && !(j.isUnread && got.Priority == 0) {
		w.violation("wrong priority", "%d in place of %d for %s", got.Priority, j.priority, describeJob(t, q, j))
	}
}

// checkTurn checks that a delivered job overtakes no more urgent one: "Jobs of equal priority run in order."
func (w *world) checkTurn(t *topic, q *queue, j *job) {
	if q.config.ByKey || q.config.MaxOpen == 1 {
		return // an urgent job may have to wait for its key, or for a retry
	}
	const none = 10
	for _, other := range q.jobs {
		order := cmp.Or(cmp.Compare(other.priority, cmp.Or(j.priority, none)), cmp.Compare(other.record.offset, j.record.offset))
		isWaiting := other.state == logv1.JobState_JOB_STATE_READY && other.deliveredAt != len(w.steps)
		isRetryOfEqual := other.priority == j.priority && (other.deliveredAt > 0 || j.deliveredAt > 0) // those go by their due times
		if isWaiting && other.priority > 0 && !other.isUnread && order < 0 && !isRetryOfEqual {
			w.violation("wrong priority", "job %d has overtaken %s", j.record.offset, describeJob(t, q, other))
		}
	}
	if j.priority > 0 {
		w.counts["urgent delivery"]++
		w.countIf("urgent redelivery", j.deliveredAt > 0)
	}
}

// checkRate notes a lease: "An idle queue saves up rate_burst jobs: by default one second's worth, or one job if that is more."
func (w *world) checkRate(t *topic, q *queue) {
	if q.config.RateLimit == 0 {
		return
	}
	const rounding = 0.01
	perSecond := float64(q.config.RateLimit) / q.config.RatePeriod.Seconds()
	burst := cmp.Or(float64(q.config.RateBurst), max(perSecond, 1))
	w.counts["limited delivery"]++
	q.leasedAt = append(q.leasedAt, time.Now())
	for i, at := range q.leasedAt {
		if n := len(q.leasedAt) - i; float64(n) > burst+perSecond*time.Since(at).Seconds()+rounding {
			w.violation("rate exceeded", "queue %s/%s %+v has begun %d leases in %v", t.name, q.name, q.config, n, time.Since(at))
		}
	}
}
