package deletions

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the calls and rules of "Unique jobs" in docs/guides/scheduling.md.

// addUnique appends a job only if its key is absent from the partition.
func (w *world) addUnique(t *topic, key string) {
	if t.config.Keys == record.NoKeys {
		return
	}
	j := newJob(t, key, 0, 0)
	j.RequestId = ""
	j.Condition = &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}
	now := time.Now()
	w.call("add unique", fmt.Sprintf("%s of %s at %d", key, t.name, t.next()), func(ctx context.Context, cl *client.Client) error {
		_, err := logv1.NewJobsClient(cl.Conn()).Add(ctx, &logv1.AddJobsRequest{Jobs: []*logv1.NewJob{j}})
		isPinned := slices.ContainsFunc(t.withKey(key), func(r *item) bool { return r.deletedBy == nil && t.hasJob(r) })
		if apierr.ReasonOf(err) == apierr.ReasonConflict && len(t.history(key)) == 0 && !isPinned {
			w.violation("wrong key", "%s of %s is free, but: %v", key, t.name, err)
		}
		return expect(expect(err, apierr.ReasonConflict), apierr.ReasonNotSent) // the index may be incomplete
	}, func() {
		if time.Since(now) == 0 && len(t.history(key)) > 0 && !t.isFreedByQueues(key) { // otherwise the key may have expired meanwhile
			w.violation("repeated", "%s of %s has a second unique job", key, t.name)
		}
		t.append(&item{batch: t.next(), key: key, value: j.Record.Value, appendedAt: now})
	})
}

// isFreedByQueues reports whether the setting unique lets a key that has a record take a new job: its newest job has ended in
// every queue.
func (t *topic) isFreedByQueues(key string) bool {
	newest := slices.Max(t.history(key))
	if t.records[newest].isErased { // an erased value makes its key absent
		return true
	}
	isUnique := false
	for _, q := range t.queues {
		if j := q.jobs[newest]; j != nil && j.diedAt.IsZero() {
			return false
		}
		isUnique = isUnique || q.config.Unique
	}
	return isUnique
}

// finishUnique finishes a job and frees its key in one step. That "never ends a newer job of the key": if there is a newer
// value, the key stays. "In a topic with several queues, the job is finished, but the key stays and the call fails."
func (w *world) finishUnique(t *topic, j *job, receipt string) {
	key := j.record.key
	if key == "" || t.config.Keys == record.NoKeys || t.config.AppendOnly {
		return
	}
	var hasTombstone, isShared bool
	w.call(string(freeKey), fmt.Sprintf("%s of %s, job %d", key, t.name, j.record.offset), func(ctx context.Context, cl *client.Client) error {
		topic := cl.Topic(t.shown)
		_, err := cl.AppendKeysDone(ctx, "", receipt, topic.Key(key).DeletePart())
		isShared = apierr.ReasonOf(err) == apierr.ReasonInvalid && strings.Contains(err.Error(), "the key stays")
		if err != nil && !isShared {
			return expect(expect(err, apierr.ReasonNotSent), apierr.ReasonAlreadyDone) // the index may be incomplete, or the job gone
		}
		offsets, err := topic.Offsets(ctx)
		hasTombstone = offsets.Next > t.next()
		return err
	}, func() {
		j.order(acked)
		values := t.history(key)
		hasNewer := len(values) > 0 && slices.Max(values) > j.record.offset
		switch {
		case hasTombstone && len(t.queues) > 1:
			w.violation("deleted without a cause", "finishing job %d has deleted its key for the other queues of %s", j.record.offset, t.name)
		case isShared && len(w.queueNames(t)) == 1:
			w.violation("not deleted", "the only queue of %s cannot free the key %s", t.name, key)
		case isShared:
			w.counts["spared job of another queue"]++
		case hasNewer && hasTombstone:
			w.violation("deleted without a cause", "finishing job %d has deleted the newer %s", j.record.offset, describeRecord(t, t.records[slices.Max(values)]))
		case hasTombstone:
			w.appendTombstone(t, key)
		case hasNewer:
			w.counts["spared newer job"]++
		case j.record.replacedBy == nil:
			w.violation("not deleted", "finishing has left the key of %s", describeRecord(t, j.record))
		}
	})
}

// queueNames returns the queues that any partition of a topic has.
func (m *model) queueNames(t *topic) map[string]*queue {
	all := map[string]*queue{}
	for _, p := range m.partitionsOf(t.base()) {
		maps.Copy(all, p.queues)
	}
	return all
}

// sharedKeys lets a worker free its key while another queue has the same job. That queue is then deleted, but its worker goes on.
func sharedKeys(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"Keys": record.KeysHistory})
	q := w.newQueue(t, nil, 2)
	w.setQueue(t, "two", nil)
	w.work(t, q, freeKey)
	w.pack(t)
	w.work(t, t.queues["two"], ack, ack)
	w.deleteQueue(t, t.queues["two"])
	w.elect()
	w.receiveUnknown(t, "two")
}

// uniqueJobs writes a key again while its unique job is unfinished. The worker then finishes both jobs, one after the other.
// At last the setting unique lets a plain ack free the key.
func uniqueJobs(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"Keys": record.KeysHistory})
	q := w.newQueue(t, nil, 0)
	w.addUnique(t, keys[0])
	w.addUnique(t, keys[0])
	w.produce(t, 500, 0, keys[0])
	w.work(t, q, freeKey)
	w.pack(t)
	if detour() {
		return
	}
	w.work(t, q, freeKey)
	w.addUnique(t, keys[0])
	w.setQueue(t, q.name, change{"Unique": true})
	w.addUnique(t, keys[0])
	w.work(t, q, ack)
	w.addUnique(t, keys[0])
}

// forgottenJobs redrives the dead letters of jobs that the queue has forgotten. Two of their keys were deleted since, and
// one of the tombstones is gone too.
func forgottenJobs(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"Keys": record.KeysHistory, "TombstoneAge": 5 * time.Second})
	onLetters((*world).deleteTopic)(w, t) // those of an earlier topic
	q := w.newQueue(t, change{"DeadAge": 10 * time.Second}, 3)
	w.work(t, q, giveUp, giveUp, giveUp)
	w.sleep(14 * time.Second)
	w.deleteKey(t, keys[0])
	w.pack(t)
	if !detour() {
		w.sleep(14 * time.Second)
	}
	w.deleteKey(t, keys[1])
	for range 3 {
		w.appendLetter(t, q)
	}
	w.countIf("spared deleted key in a redrive", len(t.history(keys[0]))+len(t.history(keys[1])) == 0)
}

// returningJobs lets an urgent job return in each way, while less urgent ones wait.
func returningJobs(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"RetainAge": time.Hour})
	q := w.newQueue(t, change{"Lease": time.Second}, 1)
	w.add(t, newJob(t, "", 9, 0), newJob(t, "", 1, 0), newJob(t, "", 9, 0))
	for _, o := range []outcome{release, retry, abandon, ack} {
		w.workWithDelays(t, q, []time.Duration{0, time.Second}, o)
		if w.oneIn(3) {
			w.elect()
		}
		w.sleep(3 * time.Second)
	}
}
