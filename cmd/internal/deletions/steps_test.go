package deletions

import (
	"strings"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wire/record"
)

var (
	topicNames    = []string{"red", "green", "blue", "default"}
	consumerNames = []string{"one", "two"}
)

// step is something that can happen to a topic at any time.
type step struct {
	weight int
	run    func(*world, *topic)
}

var steps = []step{
	{12, func(w *world, t *topic) { w.produceSome(t, 0) }},
	{4, func(w *world, t *topic) { w.produceSome(t, pick(w, 5*time.Second, 50*time.Second, 24*time.Hour)) }},
	{5, func(w *world, t *topic) {
		w.add(t, newJob(t, pick(w, keys...), pick[uint32](w, 1, 5, 9), 0), newJob(t, pick(w, keys...), 0, pick(w, 0, 5*time.Second, 50*time.Second)))
	}},
	{2, func(w *world, t *topic) { w.addUnique(t, pick(w, keys...)) }},
	{2, func(w *world, t *topic) { w.deleteKey(t, pick(w, keys...)) }},
	{1, func(w *world, t *topic) { w.deleteWholeKey(t, pick(w, keys...)) }},
	{10, func(w *world, _ *topic) { w.sleep(pick[time.Duration](w, 1, 2, 4, 12, 30) * time.Second) }},

	{10, func(w *world, t *topic) { w.setTopic(t, w.draw(topicChoices, 3)) }},
	{1, onLetters(func(w *world, t *topic) {
		w.setTopic(t, w.draw(choices{"RetainAge": topicChoices["RetainAge"], "RetainSize": topicChoices["RetainSize"], "AppendOnly": {false, true}}, 2))
	})},
	{2, func(w *world, _ *topic) { w.createTopic(pick(w, topicNames...), w.draw(topicChoices, 2)) }},
	{1, (*world).deleteTopic},
	{1, func(w *world, t *topic) {
		if before := w.anyOffset(t); before < t.next() {
			w.trim(t, before)
		} else {
			w.trimAll(t.base())
		}
	}},
	{1, onLetters(func(w *world, t *topic) { w.trim(t, w.anyOffset(t)) })},
	{2, func(w *world, t *topic) {
		if len(t.records) > 0 {
			w.eraseRecord(t, pick(w, t.records...))
		}
	}},
	{1, func(w *world, t *topic) { w.eraseKey(t, pick(w, keys...)) }},
	{1, (*world).eraseAll},
	{2, (*world).pack},
	{2, func(w *world, _ *topic) { w.pack(nil) }},
	{3, (*world).backUp},
	{3, (*world).restoreSome},

	{6, func(w *world, t *topic) { w.setQueue(t, pick(w, consumerNames...), w.draw(queueChoices, 6)) }},
	{8, onQueue(func(w *world, t *topic, q *queue) {
		w.work(t, q, pick(w, ack, retry, giveUp), pick(w, ack, release, abandon, freeKey), pick(w, retry, giveUp, abandon))
	})},
	{1, onQueue((*world).deleteQueue)},
	{2, onQueue(func(w *world, t *topic, q *queue) {
		if len(q.jobs) > 0 { // also one behind an open record
			w.cancel(t, q, pick(w, sorted(q.jobs)...))
		}
	})},
	{2, onJob((*world).runNow)},
	{2, onJob(func(w *world, t *topic, q *queue, j *job) { w.moveJob(t, q, j, pick(w, 5*time.Second, 24*time.Hour)) })},
	{2, onQueue(func(w *world, t *topic, q *queue) {
		w.moveKey(t, q, pick(w, keys...), pick(w, 5*time.Second, 24*time.Hour))
	})},
	{2, onQueue(func(w *world, t *topic, q *queue) { w.cancelKey(t, q, pick(w, keys...)) })},
	{4, onQueue((*world).redrive)},
	{1, func(w *world, t *topic) { w.receiveUnknown(t, pick(w, consumerNames...)) }},
	{1, onQueue(func(w *world, t *topic, q *queue) { w.purge(t, q, w.anyOffset(t)) })},
	{1, onQueue(func(w *world, t *topic, q *queue) { w.purgeByAge(t, q, pick(w, 5*time.Second, time.Minute, time.Hour)) })},
	{1, onQueue(func(w *world, t *topic, q *queue) { w.rewind(t, q, max(t.lowest, w.anyOffset(t))) })},
	{1, onQueue((*world).rewindToEarliest)},

	{2, func(w *world, t *topic) { w.rewindCursor(t, pick(w, consumerNames...), max(t.lowest, w.anyOffset(t))) }},
	{3, onCursor((*world).readCursor)},
	{1, onCursor((*world).deleteCursor)},

	{6, (*world).produceSomeNulls},
	{5, (*world).transact},
	{3, func(w *world, t *topic) { w.scan(pick(w, t.shown, t.base())) }},
	{7, func(w *world, t *topic) { w.alterConfigs(t, w.drawPairs(), w.oneIn(4)) }},
	{1, func(w *world, _ *topic) { w.createTopics(pick(w, topicNames...), pick(w, 1, 2), w.drawPairs()) }},
	{1, func(w *world, t *topic) { w.createPartitions(t, pick(w, 2, 3)) }},
	{2, func(w *world, t *topic) { w.deleteRecords(t, pick(w, -1, int64(w.anyOffset(t)))) }},
	{1, (*world).deleteTopics},
	{1, (*world).listStart},
	{3, func(w *world, t *topic) { w.commit(t, pick(w, consumerNames...), max(t.lowest, w.anyOffset(t))) }},
	{1, func(w *world, t *topic) { w.resetGroup(t, pick(w, consumerNames...)) }},
	{1, onCursor((*world).deleteOffset)},
	{1, func(w *world, _ *topic) { w.deleteGroup(pick(w, consumerNames...)) }},

	{3, func(w *world, _ *topic) { w.reload(w.someNodes(), w.draw(retainChoices, 3)) }},
	{4, func(w *world, t *topic) { w.declare(w.someNodes(), t.base(), w.draw(blockChoices, 4)) }},
	{1, func(w *world, _ *topic) { w.declare(w.someNodes(), pick(w, topicNames...), w.draw(blockChoices, 2)) }},
	{1, func(w *world, _ *topic) { // the zone needs a restart, so the whole reload is refused
		w.reload(w.byRole(), change{"Retain.Age": 61 * time.Second, "Zone": "elsewhere"})
	}},
	{3, func(w *world, _ *topic) { w.unify(pick(w, []config.Topic(nil), w.cluster.leader().file.Declared)) }},
	{2, func(w *world, _ *topic) { w.elect() }},
	{2, func(w *world, _ *topic) { w.halt(pick(w, w.byRole()...)) }},
	{1, func(w *world, _ *topic) { w.halt(w.byRole()...) }},
	{2, func(w *world, _ *topic) { w.startAll() }},
}

// wander takes n random steps. Most concern the named topic, while it exists.
func (w *world) wander(n int, name string) {
	var deck []step
	for _, s := range steps {
		for range s.weight {
			deck = append(deck, s)
		}
	}
	for range n {
		s := pick(w, deck...)
		among := w.partitionsOf(name)
		if w.oneIn(3) || among == nil {
			among = filter(sorted(w.topics), func(t *topic) bool { return !strings.HasSuffix(t.name, ".dead") })
		}
		s.run(w, pick(w, among...))
	}
}

func (w *world) produceSome(t *topic, delay time.Duration) {
	batch := make([]string, 1+w.rand.IntN(3))
	for i := range batch {
		if !w.oneIn(4) {
			batch[i] = pick(w, keys...)
		}
	}
	size := pick(w, 20, 500, 2000)
	if t.config.Compression == record.Zstd && w.oneIn(2) {
		size = compressibleBytes
	}
	w.produce(t, size, delay, batch...)
}

// anyOffset may lie beyond the topic's end.
func (w *world) anyOffset(t *topic) uint64 { return w.rand.Uint64N(t.next() + 2) }

func onLetters(run func(*world, *topic)) func(*world, *topic) {
	return func(w *world, t *topic) {
		if letters := w.topics[t.name+".dead"]; letters != nil {
			run(w, letters)
		}
	}
}

func onQueue(run func(*world, *topic, *queue)) func(*world, *topic) {
	return func(w *world, t *topic) {
		others := filter(sorted(w.topics), func(other *topic) bool { return len(other.queues) > 0 })
		if len(t.queues) == 0 && len(others) > 0 {
			t = pick(w, others...)
		}
		if len(t.queues) > 0 {
			run(w, t, pick(w, sorted(t.queues)...))
		}
	}
}

func onJob(run func(*world, *topic, *queue, *job)) func(*world, *topic) {
	return onQueue(func(w *world, t *topic, q *queue) {
		if listed := filter(sorted(q.jobs), func(j *job) bool { return j.record.offset < t.stable() }); len(listed) > 0 {
			run(w, t, q, pick(w, listed...))
		}
	})
}

func onCursor(run func(*world, *topic, string)) func(*world, *topic) {
	return func(w *world, t *topic) {
		if names := filter(consumerNames, func(name string) bool { return t.cursors[name] != nil }); len(names) > 0 {
			run(w, t, pick(w, names...))
		}
	}
}
