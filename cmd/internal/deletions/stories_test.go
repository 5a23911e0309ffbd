package deletions

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wire/record"
)

// stories lead a new topic to states that random steps seldom reach. They assert nothing: the model judges each call. A
// story asks detour whether to leave its usual course, which mostly means that random steps take over.
var stories = []func(w *world, t *topic, detour func() bool){
	sharedAge, pinnedJobs, pinnedKeys, droppedJobs, deadJobs, deadLetters, deletedKeys, busyKey, fullCluster, disputedLimits, disputedKeys, agreedBlock, lowQuotas,
	auditTrail, periodicJobs, redrivenLetters, overlappingBatches, formatSwitch,
	changingPolicy, laggingCompaction, disputedLag, growingTopic, movedKeys, cutKeys, splitMajority, busyNeighbour,
	groupCleanup, uniqueJobs, forgottenJobs, returningJobs, replayedTopic, lateCompaction, changingCompression, waitingTransactions,
	heldReaders, abortedBytes, pendingOffsets,
	jobsUnderTheCluster, jobsUnderTheirAge, undoneDeletion, crowdedRestore, sharedKeys,
	sharedRequestIDs, claimedConsumers, readersQueue, mirroredTopic, importedTopic, undoneValues,
}

// tell runs a story on a new topic, and then random steps.
func (w *world) tell(story func(*world, *topic, func() bool), hasDetours bool) {
	name := pick(w, topicNames[:3]...)
	w.unify(nil)
	if !w.isSettled() {
		w.sleep(reportDelay + time.Second)
	}
	for _, t := range []*topic{w.topics[name], w.topics[name+".dead"]} {
		if t != nil && t.config.AppendOnly {
			w.setTopic(t, change{"AppendOnly": false})
		}
	}
	if t := w.topics[name]; t != nil {
		w.deleteTopic(t)
	}
	w.createTopic(name, nil)
	require.Contains(w.t, w.topics, name)
	story(w, w.topics[name], func() bool { return hasDetours && w.oneIn(2) })
	if t := w.topics[name]; t != nil && w.oneIn(3) {
		w.transact(t)
	}
	w.wander(14, name)
	for _, t := range sorted(w.topics) {
		w.end(t, !w.oneIn(3))
	}
}

// newQueue creates a queue with some jobs, each in its own batch.
func (w *world) newQueue(t *topic, c change, jobs int) *queue {
	w.setQueue(t, "one", c)
	require.Contains(w.t, t.queues, "one")
	for i := range jobs {
		w.produce(t, 2000, 0, keys[i%len(keys)])
	}
	return t.queues["one"]
}

// sharedAge gives a topic with young records the age of a newer topic.
func sharedAge(w *world, t *topic, detour func() bool) {
	age := pick(w, 90*time.Second, 30*24*time.Hour) // no older topic has these
	w.setTopic(t, change{"RetainAge": pick(w, 0, 10*time.Second, time.Hour)})
	w.produceSome(t, 0)
	w.pack(nil)
	if !detour() {
		w.trim(t, t.next()) // then the search for its expired records goes past the packs
	}
	w.produceSome(t, 0)
	w.createTopic("newer", change{"RetainAge": age})
	require.Contains(w.t, w.topics, "newer")
	w.produceSome(w.topics["newer"], 0)
	w.sleep(2 * time.Second)
	w.setTopic(t, change{"RetainAge": age})
	w.sleep(4 * time.Second)
	w.deleteTopic(w.topics["newer"])
}

func pinnedJobs(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainAge": 10 * time.Second, "RetainSize": 1 << 20, "KeepUnfinished": true, "Keys": pick(w, record.NoKeys, record.KeysHistory)})
	q := w.newQueue(t, nil, 4)
	w.produceSome(t, 24*time.Hour)
	w.produce(t, 500, 0, "")
	w.work(t, q, giveUp, retry, ack, abandon, ack)
	w.produceSome(t, 0)
	w.sleep(12 * time.Second)
	if detour() {
		return
	}
	w.pack(nil)
	w.purgeByAge(t, q, time.Hour)
	w.rewindToEarliest(t, q)
	if detour() {
		return
	}
	w.setTopic(t, change{"KeepUnfinished": false})
	w.sleep(4 * time.Second)
}

// pinnedKeys deletes keys whose jobs are pinned. A call compacts the first, and retention reaches the tombstone of the second.
func pinnedKeys(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainAge": 10 * time.Second, "RetainSize": 1 << 20, "KeepUnfinished": true, "Keys": record.KeysHistory})
	q := w.newQueue(t, nil, 0)
	for _, key := range keys {
		w.produce(t, 500, 24*time.Hour, key)
	}
	w.sleep(12 * time.Second)
	w.deleteKey(t, keys[0])
	w.pack(t)
	if detour() {
		return
	}
	w.moveKey(t, q, keys[2], time.Hour)
	w.deleteKey(t, keys[1])
	w.produce(t, 500, 24*time.Hour, keys[1])
	w.produce(t, 500, 0, "")
	w.work(t, q, ack)
	w.sleep(30 * time.Second)
}

// droppedJobs ends jobs by each call that can.
func droppedJobs(w *world, t *topic, detour func() bool) {
	q := w.newQueue(t, nil, 7)
	w.work(t, q, abandon, giveUp, release)
	w.setQueue(t, q.name, change{
		"Lease": time.Second, "MaxAttempts": 2, "MaxOpen": 3, "ByKey": true, "Paused": true,
		"Backoff": time.Second, "MaxBackoff": 20 * time.Minute, "MaxBlocked": 2, "DeadAge": time.Hour,
	})
	w.setQueue(t, q.name, change{"Paused": false})
	w.setQueue(t, q.name, change{"DeadAge": time.Second, "Lease": time.Millisecond})
	if detour() {
		return
	}
	w.trim(t, 1)
	w.eraseRecord(t, t.records[1])
	w.purge(t, q, 3)
	w.rewind(t, q, 4)
	onJob((*world).cancel)(w, t)
	w.eraseAll(t)
	w.deleteQueue(t, q)
}

func deadJobs(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainSize": 16 << 10, "KeepUnfinished": true})
	q := w.newQueue(t, change{"MaxAttempts": 1, "Lease": time.Second}, 5)
	w.work(t, q, giveUp, retry, ack, abandon, giveUp)
	w.sleep(2 * time.Second)
	w.work(t, q, ack)
	if detour() {
		return
	}
	w.setTopic(t, change{"RetainSize": 7 << 10})
	w.sleep(4 * time.Second)
	onJob((*world).runNow)(w, t)
}

func deadLetters(w *world, t *topic, detour func() bool) {
	w.reload(w.byRole(), change{"Retain.Age": time.Minute})
	q := w.newQueue(t, change{"DeadAge": 80 * time.Second}, 2)
	w.setQueue(t, "two", change{"DeadAge": 10 * time.Second})
	w.setTopic(w.topics[t.name+".dead"], change{"RetainAge": 0, "RetainSize": 0})
	w.work(t, q, giveUp)
	w.work(t, t.queues["two"], giveUp)
	w.sleep(55 * time.Second)
	if detour() {
		return
	}
	w.sleep(55 * time.Second)
}

func deletedKeys(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"Keys": record.KeysHistory, "TombstoneAge": 10 * time.Second})
	q := w.newQueue(t, nil, 5)
	w.rewindCursor(t, "one", 0)
	w.readCursor(t, "one")
	w.deleteKey(t, keys[0])
	w.pack(t)
	w.sleep(4 * time.Second)
	if detour() {
		return
	}
	w.deleteQueue(t, q)
	w.setTopic(t, change{"Keys": record.KeysNewest})
	w.sleep(25 * time.Second)
	w.readCursor(t, "one")
	w.deleteCursor(t, "one")
	w.eraseKey(t, keys[2])
}

// busyKey updates one key until the topic exceeds its size.
func busyKey(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"Keys": record.KeysNewest, "RetainSize": 4 << 10})
	w.produce(t, 500, 0, keys[0])
	w.pack(t)
	for range 3 {
		w.produce(t, 2000, 0, keys[1])
	}
	w.sleep(2 * time.Second)
}

func fullCluster(w *world, t *topic, detour func() bool) {
	w.reload(w.byRole(), change{"Retain.Size": 0})
	w.sleep(4 * time.Second)
	for range 7 {
		w.produce(t, smallCluster/5, 0, "")
	}
	w.reload(w.byRole()[:1], change{"Retain.Size": smallCluster})
	w.sleep(4 * time.Second)
	if detour() {
		return
	}
	w.reload(w.byRole(), change{"Retain.Size": smallCluster})
	w.sleep(25 * time.Second)
	w.setTopic(t, change{"RetainSize": 4 << 10})
	w.produceSome(t, 0)
	w.sleep(2 * time.Second)
}

// busyNeighbour gives a small topic the oldest records, and then lets a topic with many partitions exceed the cluster's size.
func busyNeighbour(w *world, t *topic, _ func() bool) {
	w.shareSmallCluster()
	for range 3 {
		w.produce(t, 8<<10, 0, "")
	}
	w.fillPartitions("busy")
	w.countIf("spared beside many partitions", t.lowest == 0)
}

// shareSmallCluster limits the cluster's size, and trims what earlier stories have left in the topics that share it.
func (w *world) shareSmallCluster() {
	w.reload(w.byRole(), change{"Retain.Age": 0, "Retain.Size": smallCluster})
	for _, t := range sorted(w.topics) {
		if !isExempt(t.config) && t.lowest < t.next() {
			w.trim(t, t.next())
		}
	}
}

// fillPartitions exceeds the cluster's size with a new topic, whose partitions are each smaller than a tenth of it.
func (w *world) fillPartitions(name string) {
	const partitions = 16
	w.createTopic(name, change{"Partitions": partitions})
	require.Contains(w.t, w.topics, name)
	for range 2 {
		for _, p := range w.partitionsOf(name) {
			w.produce(p, 10<<10, 0, "")
		}
	}
	w.sleep(25 * time.Second)
	w.deleteTopic(w.topics[name])
}

func disputedLimits(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainAge": 10 * time.Second, "RetainSize": 4 << 10})
	disputedBlock(w, t, detour)
}

func disputedKeys(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"Keys": record.KeysNewest})
	disputedBlock(w, t, detour)
}

// disputedBlock gives only the followers a block that keeps more than the topic's settings.
func disputedBlock(w *world, t *topic, detour func() bool) {
	w.declare(w.byRole()[1:], t.name, change{"RetainAge": time.Hour, "RetainSize": 1 << 20, "Keys": "history"})
	w.sleep(4 * time.Second)
	for range 4 {
		w.produce(t, 2000, 0, keys[0])
	}
	w.pack(t)
	w.sleep(15 * time.Second)
	if detour() {
		return
	}
	w.halt(w.byRole()...)
}

// splitMajority lets one follower keep a topic by its block, and the other by having no limits. Only the leader would delete.
// The limits take turns, since a dispute about one also stops the other.
func splitMajority(w *world, t *topic, detour func() bool) {
	nodes := w.byRole()
	if len(nodes) == 1 {
		return
	}
	w.reload(nodes[2:], change{"Retain.Age": 0, "Retain.Size": 0})
	w.declare(nodes[1:2], t.name, change{"RetainAge": time.Hour})
	w.reload(nodes[:2], change{"Retain.Age": 0, "Retain.Size": smallCluster})
	w.sleep(4 * time.Second)
	for range 7 {
		w.produce(t, smallCluster/5, 0, "")
	}
	w.sleep(25 * time.Second)
	if detour() {
		return
	}
	w.reload(nodes[:2], change{"Retain.Age": time.Minute, "Retain.Size": 0})
	w.sleep(45 * time.Second)
}

// agreedBlock declares a topic on all nodes, and then contradicts the block.
func agreedBlock(w *world, t *topic, detour func() bool) {
	w.produce(t, 500, 0, keys[0], keys[0])
	w.declare(w.byRole(), t.name, change{"RetainAge": time.Hour})
	w.sleep(4 * time.Second)
	w.setTopic(t, change{"RetainAge": 0, "Keys": record.KeysNewest})
	if detour() {
		return
	}
	w.declare(w.byRole(), t.name, change{"RetainSize": 1 << 20, "KeepUnfinished": true, "Keys": "history", "TombstoneAge": 5 * time.Second})
	w.sleep(4 * time.Second)
}

// lowQuotas changes all of otherChoices for a while.
func lowQuotas(w *world, t *topic, detour func() bool) {
	q := w.newQueue(t, nil, 4)
	w.work(t, q, giveUp, giveUp, abandon)
	low, usual := change{}, change{}
	for _, field := range otherChoices.fields() {
		low[field] = pick(w, otherChoices[field]...)
		usual[field] = fieldOf(config.DefaultNode(), field).Interface()
	}
	w.reload(w.byRole(), low)
	w.sleep(6 * time.Second)
	w.receiveUnknown(t, "two")
	if detour() {
		w.wander(10, t.name)
	}
	w.startAll()
	w.reload(w.byRole(), usual)
	w.sleep(4 * time.Second)
}

// auditTrail tries each way to delete from an append-only topic, whose records outlive the cluster's age.
func auditTrail(w *world, t *topic, detour func() bool) {
	w.reload(w.byRole(), change{"Retain.Age": time.Minute})
	w.add(t, newJob(t, keys[0], 0, 0))
	w.setTopic(t, change{"AppendOnly": true})
	require.True(w.t, t.config.AppendOnly)
	w.add(t, newJob(t, keys[0], 0, 0), newJob(t, keys[1], 0, 0))
	w.sleep(66 * time.Second)
	for _, c := range []change{{"RetainAge": time.Minute}, {"RetainSize": 4 << 10}, {"Keys": record.KeysNewest}, {"AppendOnly": false, "RetainAge": 0}} {
		w.setTopic(t, c)
	}
	w.setTopic(t, change{"Keys": record.KeysHistory})
	w.deleteKey(t, keys[0])
	w.trim(t, t.next())
	w.eraseAll(t)
	w.deleteTopic(t)
	w.eraseKey(t, keys[1])
	w.declare(w.byRole(), t.name, change{"RetainAge": time.Minute})
	w.sleep(4 * time.Second)
	if detour() {
		return
	}
	w.unify(nil)
	w.setTopic(t, change{"AppendOnly": false})
	w.add(t, newJob(t, keys[2], 0, 0))
	w.declare(w.byRole()[:1], t.name, change{"AppendOnly": true, "RetainAge": time.Minute})
	w.declare(w.byRole(), t.name, change{"AppendOnly": true, "RetainAge": time.Minute})
	w.sleep(4 * time.Second)
}

// periodicJobs disturbs a queue that ticks and has a rate. It ends the series, since random steps could delete a tick unseen.
func periodicJobs(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"RetainAge": time.Hour})
	w.setTopic(t, change{"AppendOnly": w.oneIn(2)})
	q := w.newQueue(t, nil, 3)
	w.receiveUnknown(t, "two")
	settings := change{"Cron": frequentCron, "CronZone": "Europe/Berlin", "RateLimit": 1, "RatePeriod": 2 * time.Second}
	w.setQueue(t, q.name, settings)
	events := []func(){
		w.elect,
		func() { w.halt(w.cluster.leader()) },
		func() { w.rewindToEarliest(t, q) },
		func() { w.setQueue(t, q.name, settings) },
		func() {
			w.setQueue(t, q.name, change{"Paused": true})
			w.sleep(10 * time.Second)
			w.setQueue(t, q.name, change{"Paused": false})
		},
		func() {
			w.setQueue(t, q.name, change{"SkipOverlap": true, "RateBurst": 2})
			w.sleep(10 * time.Second)
			w.setQueue(t, q.name, change{"SkipOverlap": false})
		},
	}
	for _, i := range w.rand.Perm(len(events)) {
		w.work(t, q, pick(w, ack, giveUp), ack)
		events[i]()
		w.work(t, q, ack)
		w.sleep(tickInterval)
	}
	w.setQueue(t, q.name, change{"Cron": ""})
}

// redrivenLetters deals with dead jobs in each way, and then redrives their letters.
func redrivenLetters(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"Keys": record.KeysHistory})
	onLetters((*world).deleteTopic)(w, t) // those of an earlier topic
	q := w.newQueue(t, nil, 3)
	w.add(t, newJob(t, "", 9, 0), newJob(t, "", 1, 0), newJob(t, "", 9, 0))
	w.work(t, q, giveUp, giveUp, giveUp, giveUp, giveUp, giveUp)
	w.cancelKey(t, q, keys[0])
	w.moveKey(t, q, keys[1], 5*time.Second)
	w.deleteKey(t, keys[2])
	w.pack(t)
	w.sleep(4 * time.Second) // such a job is no longer listed, but "finishes within seconds"
	for range 4 {
		w.appendLetter(t, q)
	}
	if detour() {
		return
	}
	w.rewind(t, q, 4)
	w.elect()
	w.work(t, q, giveUp, giveUp)
	w.redrive(t, q)
}

// overlappingBatches lets two readers of a cursor append their outputs.
func overlappingBatches(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"RetainAge": time.Hour})
	w.produce(t, 20, 0, "", "", "", "", "")
	w.rewindCursor(t, "one", 0)
	w.finishBatch(t, "one", 0, 2)
	w.elect()
	w.finishBatch(t, "one", pick[uint64](w, 0, 1), 3)
	w.finishBatch(t, "one", 0, 2)
	w.finishBatch(t, "one", 2, 5)
}

// formatSwitch switches the format, if it is not the newest, while a deleted key has a pinned job, and a cancelled job has a letter. Retries follow.
func formatSwitch(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainAge": 10 * time.Second, "RetainSize": 1 << 20, "KeepUnfinished": true, "Keys": record.KeysHistory})
	q := w.newQueue(t, nil, 3)
	w.work(t, q, giveUp, giveUp, giveUp)
	w.cancelKey(t, q, keys[2])
	w.add(t, newJob(t, keys[0], 0, 24*time.Hour), newJob(t, keys[1], 0, 24*time.Hour))
	w.sleep(12 * time.Second)
	w.deleteKey(t, keys[0])
	w.pack(pick(w, t, nil))
	w.findKey(t, q, keys[1])
	w.setTopic(t, change{"Compression": record.Zstd})
	w.upgrade()
	w.add(t)
	if detour() {
		return
	}
	w.pack(t)
	w.cancelKey(t, q, keys[1])
}
