package deletions

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the rule of "Keep unfinished jobs" in docs/guides/queues.md: only a topic's own limits delete its jobs. Each job
// finishes, dies, is ended by a call or by those limits, or is reported by JOBS_LOST.

// jobYielded needs a reader's queue or a week without workers, which only the tests of those have for certain.
const jobYielded cause = "the yielding of a queue"

// keepsUnfinished reports whether retention by these settings deletes only finished jobs.
func (m *model) keepsUnfinished(t *topic, c record.TopicConfig) bool {
	return c.KeepUnfinished || len(t.queues) > 0 && m.hasOnlyClustersAge(t, c)
}

// hasOnlyClustersAge follows "The cluster's age" in internal/proxy/protocols/kafka/DESIGN.md too: an inherited age "spares jobs as the cluster's does".
func (m *model) hasOnlyClustersAge(t *topic, c record.TopicConfig) bool {
	return !isExempt(c) || c.RetainAge > 0 && c.RetainAge == m.topics[t.base()].inheritedAge
}

// awaitsQueue follows: "Scheduled jobs are spared even before their topic has its first queue."
func (m *model) awaitsQueue(t *topic, r *item, c record.TopicConfig) bool {
	return r.isUnclaimed && r.restoredAt.IsZero() && m.lacksFirstQueue(t) && m.hasOnlyClustersAge(t, c)
}

func (m *model) lacksFirstQueue(t *topic) bool {
	return len(t.queues) == 0 && len(m.topics[t.base()].deletedQueues) == 0
}

// mayKeepUnfinished is keepsUnfinished where the model is in doubt: a native age that equals the cluster's can become an inherited
// one, and the switch or a restore spares only some scheduled records.
func (m *model) mayKeepUnfinished(t *topic) bool {
	c := t.config
	mayHaveJobs := len(t.queues) > 0 || m.lacksFirstQueue(t) && slices.ContainsFunc(t.records, func(r *item) bool { return !r.dueAt.IsZero() })
	mayInherit := c.RetainAge > 0 && m.topics[t.base()].given.expectsDefaultAge()
	return c.KeepUnfinished || mayHaveJobs && (m.hasOnlyClustersAge(t, c) || mayInherit)
}

// mayLose returns why retention may end a job, pinned or not.
func (m *model) mayLose(t *topic, q *queue, j *job) []cause {
	isNew := j.state == logv1.JobState_JOB_STATE_UNSPECIFIED
	if isNew && len(j.record.allowed) > 0 { // the record may have gone just before the queue came
		return []cause{jobLost}
	}
	return m.agreedCauses(t, func(v view) []cause {
		if m.mayYield(t, q, j, v) {
			return []cause{jobYielded}
		}
		oldest := j.record
		if !oldest.isReadable() { // pinned jobs go when the size takes the next record
			oldest = t.firstFrom(0)
		}
		if v.KeepUnfinished || oldest == nil {
			return nil
		}
		isSparedByAge := j.isDead() || oldest != j.record || m.keepsUnfinished(t, v.TopicConfig)
		for _, c := range m.mayExpire(t, oldest, v) {
			if c == topicSize || !isSparedByAge {
				return []cause{jobLost}
			}
		}
		return nil
	})
}

// mayYield follows: a queue yields "if no worker has taken a job for seven days" or if a reader has created it, and only under the cluster's size.
func (m *model) mayYield(t *topic, q *queue, j *job, v view) bool {
	isSpared := j.state == logv1.JobState_JOB_STATE_LEASED || j.state == logv1.JobState_JOB_STATE_SCHEDULED && j.dueAt.After(time.Now())
	isAbandoned := m.longestStop >= week-time.Hour && !q.config.Paused
	return (isAbandoned || q.isOfReader) && !isSpared && !isExempt(t.config) && v.cluster.Size > 0
}

// sizeBesideJobs returns a lower bound of what the cluster's size leaves to other records: "Jobs count first, but other records
// keep half of it."
func (m *model) sizeBesideJobs(size int64) int64 {
	rest := size
	for _, t := range m.topics {
		if !isExempt(t.config) && m.mayKeepUnfinished(t) {
			rest -= t.heldBytes()
		}
	}
	return max(rest, size/2)
}

// jobsUnderTheCluster lets the cluster's size, and then its age, reach jobs in every state.
func jobsUnderTheCluster(w *world, t *topic, detour func() bool) {
	w.shareSmallCluster()
	q := w.newQueue(t, nil, 3)
	w.produce(t, smallCluster/5, 24*time.Hour, "")
	for range 2 {
		w.produce(t, smallCluster/5, 0, "")
	}
	w.work(t, q, giveUp, ack, abandon, ack)
	w.fillPartitions("busy")
	if detour() {
		return
	}
	w.reload(w.byRole(), change{"Retain.Age": time.Minute})
	w.sleep(45 * time.Second)
	w.countIf("spared by the cluster's limits", t.lowest > 0 && len(q.jobs) == 4)
	w.setTopic(t, change{"RetainSize": 1 << 20})
	w.sleep(4 * time.Second)
}

// jobsUnderTheirAge lets a topic's own age reach a dead job and a ready one.
func jobsUnderTheirAge(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainAge": 10 * time.Second})
	q := w.newQueue(t, nil, 2)
	w.work(t, q, giveUp)
	w.sleep(14 * time.Second)
	w.countIf("spared dead job", t.lowest == 2 && len(q.jobs) == 1)
	if !detour() {
		w.redrive(t, q)
		w.work(t, q, ack)
	}
}

// produceThird appends a third of the small cluster's size, and lets retention notice it.
func (w *world) produceThird(t *topic) {
	w.produce(t, smallCluster/3, 0, "")
	w.sleep(2 * time.Second)
}

// fillWithJobs produces until the topic refuses.
func (w *world) fillWithJobs(t *topic) {
	for i := 0; !w.isRefused; i++ {
		require.Less(w.t, i, 8, "the jobs of a queue that does not yield fill the topic")
		w.produceThird(t)
	}
}

// receiveLoss follows: after a queue has yielded jobs, its next receive fails once with JOBS_LOST.
func (w *world) receiveLoss(t *topic, q *queue, yielded int) {
	if yielded > 0 {
		w.callQueue("receive", t, q.name, "", func(ctx context.Context, cq *client.Queue) error {
			_, err := cq.Receive(ctx, client.ReceiveOptions{})
			info, _ := apierr.From(err)
			if lost, _ := errors.AsType[apierr.JobsLost](info.Err()); int(lost.Jobs) != yielded {
				w.violation("loss not reported", "queue %s has yielded %d jobs, and a receive got: %v", q.name, yielded, err)
			}
			return err
		}, func() {})
	}
	w.work(t, q, ack)
	require.False(w.t, w.isRefused)
}

func never() bool { return false }

func withOneTopic(t *testing.T, test func(*world, *topic)) map[string]int {
	counts := map[string]int{}
	testutil.Bubble(t, func(t *testing.T) {
		w := newWorld(t, 1, 1, entry.NewestFormat, counts)
		w.reload(w.byRole(), change{"Retain.TrustClock": true})
		w.createTopic(topicNames[0], nil)
		test(w, w.topics[topicNames[0]])
	})
	return counts
}

func TestAScheduledJobWaitsForTheFirstQueue(t *testing.T) {
	withOneTopic(t, func(w *world, red *topic) {
		w.reload(w.byRole(), change{"Retain.Age": time.Minute})
		w.produce(red, 10, 0, "")
		w.add(red, newJob(red, "", 0, 24*time.Hour))
		w.sleep(2 * time.Minute)
		require.EqualValues(t, 1, red.lowest)
		require.Len(t, w.newQueue(red, nil, 0).jobs, 1)
	})
}

func TestOnlyATopicsOwnLimitsDeleteItsJobs(t *testing.T) {
	require.NotZero(t, withOneTopic(t, func(w *world, t *topic) { jobsUnderTheCluster(w, t, never) })["spared by the cluster's limits"])
	require.NotZero(t, withOneTopic(t, func(w *world, t *topic) { jobsUnderTheirAge(w, t, never) })["spared dead job"])
}

func TestAnAbandonedQueueYields(t *testing.T) {
	withOneTopic(t, func(w *world, t *topic) {
		w.shareSmallCluster()
		q := w.newQueue(t, nil, 0)
		w.produce(t, 500, 30*24*time.Hour, "")
		w.fillWithJobs(t)
		accepted := len(q.jobs)
		w.stopFor(week + time.Hour)
		w.sleep(shortWhile)
		for range 3 {
			w.produceThird(t)
			require.False(w.t, w.isRefused)
			accepted++
		}
		require.Less(w.t, len(q.jobs), accepted)
		w.receiveLoss(t, q, accepted-len(q.jobs))
	})
}
