package deletions

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// protection is a setting or a guarantee that keeps something. setUp brings a new topic into a state in which it applies.
// It returns a function that says whether the protected thing is intact.
type protection struct {
	name  string
	setUp func(w *world, t *topic) (isIntact func() bool)
}

var protections = []protection{
	{"fair share", func(w *world, t *topic) func() bool { return w.guardRecord(t, nil, 1) }},
	{"own age", func(w *world, t *topic) func() bool { return w.guardRecord(t, change{"RetainAge": longTime}, 1) }},
	{"own size", func(w *world, t *topic) func() bool { return w.guardRecord(t, change{"RetainSize": 1 << 20}, 1) }},
	{"topic block", func(w *world, t *topic) func() bool {
		w.declare(w.byRole(), t.name, change{"RetainAge": longTime, "RetainSize": 1 << 20, "Keys": "history"})
		w.sleep(4 * time.Second)
		return w.guardRecord(t, nil, 2)
	}},
	{"append_only", func(w *world, t *topic) func() bool {
		return w.guardRecord(t, change{"AppendOnly": true, "Keys": record.KeysHistory}, 2)
	}},
	{"protect", func(w *world, t *topic) func() bool {
		isIntact := w.guardRecord(t, change{"RetainAge": longTime, "Keys": record.KeysHistory}, 2)
		w.reload(w.byRole(), change{"Topics.Protect": []string{t.name}})
		return isIntact
	}},

	{"history", func(w *world, t *topic) func() bool { return w.guardRecord(t, change{"Keys": record.KeysHistory}, 2) }},
	{"newest", func(w *world, t *topic) func() bool { return w.guardRecord(t, change{"Keys": record.KeysNewest}, 1) }},
	{"compaction_lag", func(w *world, t *topic) func() bool {
		return w.guardRecord(t, change{"Keys": record.KeysNewest, "CompactionLag": longTime}, 2)
	}},
	{"tombstone_age", func(w *world, t *topic) func() bool {
		w.guardRecord(t, change{"Keys": record.KeysNewest, "TombstoneAge": longTime}, 1)
		w.deleteKey(t, ownKey)
		tombstone := t.records[1]
		return func() bool { return w.hasRecord(t, tombstone) }
	}},
	{"last record", func(w *world, t *topic) func() bool {
		w.guardRecord(t, change{"Keys": record.KeysNewest, "TombstoneAge": 5 * time.Second}, 1)
		w.deleteKey(t, ownKey)
		w.pack(t)
		w.sleep(12 * time.Second)
		return func() bool { return w.hasRecord(t, t.records[1]) || t.next() > 2 }
	}},
	{"deleted key", guardDeletedKey},

	{"open record", guardOpenRecord},
	{"value before an abort", guardValueBeforeAbort},

	{"keep_unfinished", func(w *world, t *topic) func() bool { return w.guardUnfinished(t, 0) }},
	{"pinned job", func(w *world, t *topic) func() bool { return w.guardUnfinished(t, longTime) }},
	{"dead_age", func(w *world, t *topic) func() bool {
		w.killJob(t, nil)
		letters := w.topics[t.name+".dead"]
		return func() bool { return w.hasRecord(letters, letters.records[0]) }
	}},
	{"newer job", guardNewerJob},
	{"cancelled job", func(w *world, t *topic) func() bool {
		q := w.killJob(t, nil)
		w.cancel(t, q, q.jobs[0])
		return func() bool { return !w.hasQueue(t) || len(q.withKey(ownKey)) == 0 }
	}},
	{"due time", func(w *world, t *topic) func() bool {
		q := w.newQueue(t, nil, 0)
		w.produce(t, 500, longTime, ownKey)
		return func() bool { return q.jobs[0] == nil || q.jobs[0].state == logv1.JobState_JOB_STATE_SCHEDULED }
	}},
	{"priority", func(w *world, t *topic) func() bool {
		q := w.newQueue(t, nil, 0)
		w.add(t, newJob(t, ownKey, 1, 0))
		return func() bool { return q.jobs[0] == nil || q.jobs[0].priority == 1 }
	}},

	{"request id", func(w *world, t *topic) func() bool {
		w.add(t, newJob(t, ownKey, 0, 0))
		return func() bool {
			if w.topics[t.name] != t {
				return false
			}
			before := w.counts["duplicate"]
			w.add(t) // the model fails if the retry is appended
			return w.counts["duplicate"] > before
		}
	}},
	{"reported start", func(w *world, t *topic) func() bool {
		isIntact := w.guardRecord(t, nil, 1)
		w.listStart(t)
		return isIntact
	}},
	{"native cursor", func(w *world, t *topic) func() bool {
		w.produce(t, 500, 0, ownKey, otherKey)
		w.rewindCursor(t, ownConsumer, 0)
		w.readCursor(t, ownConsumer)
		return func() bool { return w.hasCursorAt(t, 1) }
	}},
	{"running group", func(w *world, t *topic) func() bool {
		w.produce(t, 500, 0, ownKey, otherKey)
		w.commit(t, ownConsumer, 1)
		w.join(ownConsumer)
		return func() bool { return w.hasCursorAt(t, 1) }
	}},
}

// guardRecord gives a topic settings, and appends some values of the key. The first of them is the protected one.
func (w *world) guardRecord(t *topic, settings change, values int) func() bool {
	if settings != nil {
		w.setTopic(t, settings)
	}
	for range values {
		w.produce(t, 24<<10, 0, ownKey)
	}
	first := t.records[0]
	return func() bool { return w.hasRecord(t, first) }
}

// guardUnfinished adds a job that no worker has finished. With a delay, retention passes it, so that it pins its record.
func (w *world) guardUnfinished(t *topic, delay time.Duration) func() bool {
	w.setTopic(t, change{"Keys": record.KeysHistory, "KeepUnfinished": true, "RetainSize": 1 << 20, "RetainAge": 20 * time.Second})
	q := w.newQueue(t, nil, 0)
	w.produce(t, 500, delay, ownKey)
	w.sleep(30 * time.Second)
	return func() bool { return w.hasQueue(t) && q.jobs[0] != nil }
}

// killJob creates a queue with one dead job.
func (w *world) killJob(t *topic, settings change) *queue {
	q := w.newQueue(t, settings, 1)
	w.work(t, q, giveUp)
	return q
}

// guardDeletedKey deletes a key after the queue has forgotten its dead job, of which only the dead letter remains.
func guardDeletedKey(w *world, t *topic) func() bool {
	w.setTopic(t, change{"Keys": record.KeysHistory})
	w.killJob(t, change{"DeadAge": 10 * time.Second})
	w.sleep(30 * time.Second)
	w.deleteKey(t, ownKey)
	return func() bool {
		return !slices.ContainsFunc(w.partitionsOf(t.name), func(p *topic) bool { return len(p.history(ownKey)) > 0 })
	}
}

// guardNewerJob writes a key again while its first job waits.
func guardNewerJob(w *world, t *topic) func() bool {
	w.setTopic(t, change{"Keys": record.KeysHistory})
	q := w.newQueue(t, nil, 0)
	w.addUnique(t, ownKey)
	w.produce(t, 500, 0, ownKey)
	return func() bool { return w.hasQueue(t) && q.jobs[1] != nil }
}

func (m *model) hasRecord(t *topic, r *item) bool {
	return m.topics[t.name] == t && r.isReadable() && !r.isErased
}

func (m *model) hasQueue(t *topic) bool { return m.topics[t.name] == t && t.queues[ownConsumer] != nil }

func (m *model) hasCursorAt(t *topic, next uint64) bool {
	c := t.cursors[ownConsumer]
	return m.topics[t.name] == t && c != nil && c.next == next
}
