package sim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// A run goes on until the events that its checks are about have happened. The checks get slower as the history grows, so
// the wait must be short, and the rarest events have clients of their own.

// simExpiring is the topic of letTombstonesExpire.
const simExpiring = "expiring"

// linger keeps the clients running until the counts show that something has happened, and reports whether it has.
func (w *world) linger(limit time.Duration, hasHappened func(*counts) bool) (isDone bool) {
	for deadline := time.Now().Add(limit); !isDone && time.Now().Before(deadline) && w.pause(100*time.Millisecond); {
		w.o.count(func(c *counts) { isDone = hasHappened(c) })
	}
	return isDone
}

// await is linger for an event that must happen.
func (w *world) await(problem string, hasHappened func(*counts) bool) {
	if !w.linger(simLength, hasHappened) {
		w.o.count(func(c *counts) { w.o.violateLocked("tasks happen", "%s: %s", problem, c) })
	}
}

// keyedWriter returns a function that appends a record to a partition, in a topic that no other client changes.
func (w *world) keyedWriter(rng *rand.Rand, number uint64, name string, keys record.KeyMode, partitions uint32) (*simWriter, func(partition int, text string) bool) {
	p := newWriter(w, rng, number)
	return p, func(partition int, text string) bool {
		n := w.leader()
		if n == nil {
			return false
		}
		if _, err := n.r.Topics().Find(name); err != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			defer cancel()
			config := record.TopicConfig{Keys: keys, TombstoneAge: simTombstoneAge, Partitions: record.PartitionsField(partitions)}
			_ = n.r.CreateTopic(ctx, name, config, 0) // the model checks the entry
			return false
		}
		part := record.Part{Topic: record.RowName(name, partition), NamesPartition: true, Count: 1, Records: framed(text)}
		_, _, err := p.attempt(p.batchOf(n, part))
		return err == nil
	}
}

// letTombstonesExpire deletes, writes and reads a key.
func (w *world) letTombstonesExpire(rng *rand.Rand) {
	p, write := w.keyedWriter(rng, 50, simExpiring, record.KeysNewest, 1)
	for w.pause(time.Second) {
		write(0, string(record.Tombstone([]byte("k"), int64(p.unique()))))
		write(0, keyedRecord("k", p.text()))
		if n := w.leader(); n != nil {
			w.readPartition(rng, n, simExpiring, func() {})
		}
	}
}

// loseNewestValues writes a key to two partitions, trims the newer value, and reads the key.
func (w *world) loseNewestValues(rng *rand.Rand) {
	const name = "doubted"
	p, write := w.keyedWriter(rng, 51, name, record.KeysNewest, 2)
	for w.pause(time.Second) {
		key := randomKey(rng)
		n := w.leader()
		if n == nil || !write(0, keyedRecord(key, p.text())) || !write(1, keyedRecord(key, p.text())) {
			continue
		}
		t, _ := n.r.Topics().Find(record.RowName(name, 1))
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		err := n.r.TrimTopic(ctx, t.Name, t.ID, t.Next)
		cancel()
		if r := w.newReader(n, name); err == nil && r != nil {
			r.readNewestOfAll(key)
		}
	}
}

// scanWithoutKeys writes a key to two partitions of a topic without keys, and searches for it. The other topics with partitions
// soon get keys, and keep them.
func (w *world) scanWithoutKeys(rng *rand.Rand) {
	const name = "scanned"
	p, write := w.keyedWriter(rng, 52, name, record.NoKeys, 2)
	for w.pause(time.Second) {
		key := randomKey(rng)
		n := w.leader()
		if n == nil || !write(0, keyedRecord(key, p.text())) || !write(1, keyedRecord(key, p.text())) {
			continue
		}
		if r := w.newReader(n, name); r != nil {
			r.scanForKey(key)
		}
	}
}
