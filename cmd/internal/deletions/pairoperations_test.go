package deletions

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// In a pair, the protection guards something in the topic subject, with the key ownKey or the name ownConsumer. An operation
// aims at just that, unless its name says otherwise.
const (
	subject     = "red"
	ownKey      = "ann"
	otherKey    = "bob"
	ownConsumer = "one"

	// longTime outlasts every operation, also the week in which a group expires.
	longTime = 30 * 24 * time.Hour
)

// operation is something that deletes, moves or repeats. One that needs keys or a consumer does nothing in a topic without them.
type operation struct {
	name   string
	format int                  // in which the cluster begins; 0 is the newest
	call   func(*world, *topic) // the operation counts as refused if its last call is
	after  func(*world, *topic) // lets it take effect; may be nil
}

var operations = []operation{
	{name: "the cluster's age", call: reloading(change{"Retain.Age": time.Minute}), after: sleeping(90 * time.Second)},
	{name: "the cluster's size", call: reloading(change{"Retain.Size": smallCluster}), after: flooding(smallCluster / 5)},
	{name: "a busy neighbour", call: reloading(change{"Retain.Size": smallCluster}), after: func(w *world, _ *topic) { w.fillPartitions("busy") }},
	{name: "a shorter age", call: setting(change{"RetainAge": 10 * time.Second}), after: sleeping(40 * time.Second)},
	{name: "a smaller size", call: setting(change{"RetainSize": 16 << 10}), after: flooding(4 << 10)},
	{name: "routine compaction", call: func(w *world, _ *topic) { w.pack(nil) }, after: sleeping(time.Minute)},
	{name: "logd topic compact", call: (*world).pack},
	{name: "switching to newest", call: setting(change{"Keys": record.KeysNewest}), after: compacting},
	{name: "deleting the key", call: deleteOwnKey, after: compacting},
	{name: "erasing the key", call: func(w *world, t *topic) { w.eraseKey(t, ownKey) }, after: packing},
	{name: "erasing others", call: eraseOthers, after: packing},
	{name: "erasing everything", call: (*world).eraseAll},
	{name: "a trim", call: func(w *world, t *topic) { w.trim(t, t.next()) }},
	{name: "DeleteRecords", call: func(w *world, t *topic) { w.deleteRecords(t, -1) }},
	{name: "deleting the topic", call: (*world).deleteTopic},
	{name: "DeleteTopics", call: (*world).deleteTopics},
	{name: "adding partitions", call: func(w *world, t *topic) { w.createPartitions(t, 3) }, after: compacting},
	{name: "switching compression", call: switchCompression, after: packing},

	{name: "a failed attempt", call: onOwnQueue(failAttempts)},
	{name: "finishing an older job", call: onOwnQueue(finishOlderJob), after: compacting},
	{name: "cancelling the job", call: onOwnJobs((*world).cancel)},
	{name: "running the job now", call: onOwnJobs((*world).runNow)},
	{name: "moving the job", call: onOwnJobs(moveSoon), after: sleeping(shortWhile)},
	{name: "a redrive", call: onOwnQueue((*world).redrive)},
	{name: "a purge", call: onOwnQueue(func(w *world, t *topic, q *queue) { w.purge(t, q, t.next()) })},
	{name: "rewinding the queue", call: onOwnQueue((*world).rewindToEarliest)},
	{name: "deleting the queue", call: onOwnQueue((*world).deleteQueue)},

	{name: "rewinding the cursor", call: func(w *world, t *topic) { w.rewindCursor(t, ownConsumer, t.lowest) }},
	{name: "deleting the cursor", call: onCursor((*world).deleteCursor)},
	{name: "OffsetCommit", call: func(w *world, t *topic) { w.commit(t, ownConsumer, t.lowest) }},
	{name: "OffsetDelete", call: onCursor((*world).deleteOffset)},
	{name: "DeleteGroups", call: onCursor(func(w *world, _ *topic, name string) { w.deleteGroup(name) })},
	{name: "a group's expiry", call: func(w *world, _ *topic) {
		w.stopFor(week + time.Hour)
		w.sleepUnchecked(3*expiryInterval + shortWhile)
	}},

	{name: "a restart", call: func(w *world, _ *topic) { w.halt(w.byRole()...) }, after: sleeping(shortWhile)},
	{name: "a switch of the format", format: entry.Format6, call: func(w *world, _ *topic) { w.upgrade() }, after: compacting},
}

func reloading(c change) func(*world, *topic) {
	return func(w *world, _ *topic) { w.reload(w.byRole(), c) }
}

func setting(c change) func(*world, *topic) { return func(w *world, t *topic) { w.setTopic(t, c) } }

func sleeping(d time.Duration) func(*world, *topic) { return func(w *world, _ *topic) { w.sleep(d) } }

// flooding appends seven records with keys of their own, so that compaction makes no space.
func flooding(recordBytes int) func(*world, *topic) {
	return func(w *world, t *topic) {
		for _, key := range []string{"a", "b", "c", "d", "e", "f", "g"} {
			w.produce(t, recordBytes, 0, key)
		}
		w.pack(nil)
		w.sleep(30 * time.Second)
	}
}

func compacting(w *world, t *topic) {
	w.pack(t)
	w.sleep(4 * time.Second) // the queues follow within seconds
}

func packing(w *world, _ *topic) {
	w.pack(nil)
	w.sleep(4 * time.Second)
}

func switchCompression(w *world, t *topic) {
	w.setTopic(t, change{"Compression": record.Zstd - t.config.Compression})
}

func deleteOwnKey(w *world, t *topic) {
	if t.config.Keys != record.NoKeys {
		w.deleteKey(t, ownKey)
	}
}

// eraseOthers erases one record by its offset, and another by its key.
func eraseOthers(w *world, t *topic) {
	w.produce(t, 20, 0, otherKey, otherKey)
	if t.transaction == nil { // an erasure by offset reads its record, and so would wait
		w.eraseRecord(t, t.records[t.next()-1])
	}
	w.eraseKey(t, otherKey)
}

// finishOlderJob frees the key with the receipt of the first of two jobs.
func finishOlderJob(w *world, t *topic, q *queue) {
	if len(q.withKey(ownKey)) == 2 {
		w.work(t, q, freeKey)
	}
}

func moveSoon(w *world, t *topic, q *queue, j *job) { w.moveJob(t, q, j, 5*time.Second) }

// failAttempts lets a job return in each way: by a release, a retry and an expired lease.
func failAttempts(w *world, t *topic, q *queue) {
	for _, o := range []outcome{release, retry, abandon} {
		w.workWithDelays(t, q, []time.Duration{5 * time.Second}, o)
		w.sleep(40 * time.Second) // longer than the lease
	}
}

func onOwnQueue(run func(*world, *topic, *queue)) func(*world, *topic) {
	return func(w *world, t *topic) {
		if q := t.queues[ownConsumer]; q != nil {
			run(w, t, q)
		}
	}
}

func onOwnJobs(run func(*world, *topic, *queue, *job)) func(*world, *topic) {
	return onOwnQueue(func(w *world, t *topic, q *queue) {
		for _, j := range q.withKey(ownKey) {
			run(w, t, q, j)
		}
	})
}
