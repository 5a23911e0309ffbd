package deletions

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the stories about Kafka's clients, and counts the states that they are to reach.

// changingPolicy sends null values and empty keys under each policy, while retention.ms stays.
func changingPolicy(w *world, t *topic, detour func() bool) {
	produce := func(key string) {
		w.produceKafka(t, withValue(key), withValue(""), withNullValue(key), withNullValue(""))
		w.produceKafka(t, withNullValue(key), withNullKey())
		w.pack(t)
	}
	produce(keys[0])
	w.setTopic(t, change{"Keys": record.KeysHistory})
	produce(keys[1])
	w.alterConfigs(t, pairs{cleanupPolicy: "compact", retentionMs: "9001", tombstoneMs: "5000", segmentMs: "1000"}, false)
	produce(keys[2])
	w.deleteRecords(t, -1)
	w.sleep(time.Second)
	w.produceKafka(t, withValue(keys[0]), withValue(keys[0])) // both stay, in the active segment
	w.pack(nil)
	w.alterConfigs(t, pairs{cleanupPolicy: "delete", segmentMs: invalid}, false)
	w.sleep(14 * time.Second)
	if detour() {
		w.setTopic(t, pick(w, change{"Keys": record.KeysHistory}, change{"RetainSize": 1 << 20})) // that must not wake retention.ms
	}
	w.alterConfigs(t, pairs{cleanupPolicy: pick(w, reset, "delete", "compact,delete")}, false)
	w.sleep(4 * time.Second)
}

// laggingCompaction replaces records in a topic like those of Kafka Streams.
func laggingCompaction(w *world, t *topic, detour func() bool) {
	w.deleteTopics(t)
	w.createTopics(t.name, pick(w, 1, 2), pairs{cleanupPolicy: "compact", retentionMs: "1000", tombstoneMs: "5000", lagMs: "20000", segmentMs: "1000"})
	require.Contains(w.t, w.topics, t.name)
	t = pick(w, w.partitionsOf(t.name)...)
	w.produceKafka(t, withValue(keys[0]), withValue(keys[0]), withValue(keys[1]), withNullValue(keys[1]))
	w.pack(nil)
	w.sleep(12 * time.Second)
	if detour() {
		return
	}
	w.produceKafka(t, withValue(keys[2]), withValue(keys[2]))
	w.pack(nil)
	w.sleep(14 * time.Second)
	w.alterConfigs(t, pairs{cleanupPolicy: "compact", tombstoneMs: "5000", lagMs: "3600000"}, true)
	w.halt(w.cluster.leader())
	w.sleep(12 * time.Second)
	w.eraseKey(t, keys[0])
	w.sleep(4 * time.Second)
	w.setTopic(t, change{"CompactionLag": 20 * time.Second})
}

// disputedLag gives a block with a lag to the followers, and then to the leader. Not even an erasure may compact meanwhile.
func disputedLag(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"Keys": record.KeysHistory, "TombstoneAge": 5 * time.Second})
	w.declare(w.byRole()[1:], t.name, change{"CompactionLag": time.Hour})
	w.sleep(12 * time.Second)
	w.produce(t, 500, 0, keys[0])
	w.deleteKey(t, keys[0])
	w.pack(nil)
	w.sleep(8 * time.Second)
	w.pack(t)
	w.sleep(4 * time.Second)
	if detour() {
		return
	}
	w.declare(w.byRole()[:1], t.name, change{"CompactionLag": 20 * time.Second})
	w.sleep(4 * time.Second)
	w.alterConfigs(t, pairs{cleanupPolicy: "compact", lagMs: "0"}, false)
}

// growingTopic adds partitions in each way, and then deletes from one of them and from all.
func growingTopic(w *world, t *topic, detour func() bool) {
	w.work(t, w.newQueue(t, nil, 2), giveUp)
	w.createPartitions(t, 2)
	w.setTopic(t, change{"Partitions": 3})
	w.createPartitions(t, 2)
	w.declare(w.byRole(), t.name, change{"Partitions": 4})
	w.sleep(6 * time.Second)
	all := w.partitionsOf(t.name)
	last := all[len(all)-1]
	w.work(last, w.newQueue(last, nil, 4), giveUp)
	w.commit(t, "one", 1)
	w.commit(last, "one", 2)
	if detour() {
		return
	}
	w.eraseKey(t, keys[0])
	w.deleteRecords(last, 1)
	w.alterConfigs(t, pairs{cleanupPolicy: "compact"}, false)
	w.alterConfigs(t, pairs{retentionBytes: "4096"}, false)
	w.sleep(4 * time.Second)
	w.alterConfigs(t, pairs{retentionBytes: "-1"}, false)
	w.deleteOffset(last, "one")
	w.deleteGroup("one")
}

// groupCleanup deletes all empty groups, as an operator's script does. Native cursors have the same names.
func groupCleanup(w *world, t *topic, _ func() bool) {
	w.createTopics("offsets", 2, nil)
	other := w.topics["offsets"]
	if other == nil {
		return // topics.max has refused it
	}
	w.produce(t, 20, 0, keys...)
	w.rewindCursor(t, "billing", 1)
	w.commit(other, "billing", 0)
	w.rewindCursor(other, "mixed", 0)
	w.commit(w.topics["offsets:1"], "mixed", 0)
	w.deleteOffset(t, "billing")
	w.deleteOffset(w.topics["offsets:1"], "mixed")
	w.deleteGroup("billing")
	w.deleteGroup("mixed")
	w.deleteTopics(other)
}

// largePartition exceeds retention.bytes, to which logd adds 16 MiB: first only before compression, and then also in the packs.
// Each check reads all of that, so it makes few.
func largePartition(w *world) {
	w.createTopics("large", 2, pairs{retentionBytes: "4096", retentionMs: "-1"})
	require.Contains(w.t, w.topics, "large")
	t := w.topics["large:1"]
	w.produceKafka(w.topics["large"], withValue(keys[0]))
	const count = 18
	zeros, noise := make([]byte, 1_000_000), make([]byte, 1_000_000)
	_, _ = rand.Read(noise) // it never fails
	for _, value := range [][]byte{zeros, noise} {
		w.call("Produce", t.name, func(ctx context.Context, cl *client.Client) error {
			for range count {
				if err := appendKafka(ctx, cl, t, []*logv1.Record{{Value: value}}); err != nil {
					return err
				}
			}
			return nil
		}, func() {
			for range count {
				t.append(&item{batch: t.next(), value: value, appendedAt: w.checkedAt})
			}
		})
		w.sleepUnchecked(2 * sizeDelay)
	}
	w.deleteTopics(t)
}

// idleWeek ends a seed. The leader looks for idle groups shortly before their week is over, by a wrong clock if it has peers, and
// again afterwards. With doubtsStop, a single voter is off for longer, and trusts its clock only the second time.
func idleWeek(w *world, doubtsStop bool) {
	w.reload(w.byRole(), change{"Retain.TrustClock": len(w.voters) == 1 && !doubtsStop})
	w.createTopics("offsets", 2, pairs{retentionMs: "-1"})
	require.Contains(w.t, w.topics, "offsets")
	t, other := w.topics["offsets"], w.topics["offsets:1"]
	w.produce(t, 20, 0, keys...)
	w.rewindCursor(t, "adopted", 0)
	for _, name := range []string{"adopted", "rewound", "read", "regained", "busy", "joined", "left"} {
		w.commit(t, name, 1)
		w.commit(other, name, 0)
	}
	w.rewindCursor(t, "rewound", 0)
	w.readCursor(t, "read")
	w.readCursor(t, "regained")
	w.commit(t, "regained", 2)
	w.commit(t, "reset", 1)
	w.rewindCursor(other, "reset", 0)
	w.resetGroup(t, "reset") // both cursors are the group's again, and expire with it
	w.rewindCursor(t, "native", 0)
	w.resetGroup(t, "native")
	w.join("joined")
	w.join("left")
	if doubtsStop {
		w.stopFor(week + time.Hour)
	} else {
		w.stopFor(week - 2*expiryInterval - time.Minute)
	}
	w.commit(t, "busy", 1) // it moves nothing, but keeps both cursors
	w.leave("left")
	w.commit(t, "joined", 2)
	w.resetGroup(t, "joined")
	w.rewindCursor(t, "joined", 0)
	w.deleteCursor(t, "joined")
	w.deleteGroup("joined")
	if len(w.voters) > 1 {
		w.setClockAhead(2 * week)
	}
	w.sleepUnchecked(2*expiryInterval + shortWhile)
	w.reload(w.byRole(), change{"Retain.TrustClock": len(w.voters) == 1})
	w.sleepUnchecked(expiryInterval + time.Minute + shortWhile)
}

// countSpared counts the checks at which one rule keeps a record.
func (w *world) countSpared(t *topic, r *item) {
	given := w.topics[t.base()].given
	age := time.Duration(nativeValue(retentionMs, given[retentionMs]))
	isCompacted := func(later *item) bool { return later != nil && later.isPacked && later.offset < t.forcedTo }
	hasLag := func(v *voter) bool { return r.isWithinLag(withBlock(t.config, v.file, t.name)) }
	hasEmptyKey := func(later *item) bool { return later.nulls.isKeyEmpty && isCompacted(later) }
	w.countIf("spared by the lag", r.isWithinLag(t.config) && t.mustCompact(r, 0) != "")
	w.countIf("spared by the lag in an erasure", r.isWithinLag(t.config) && t.mustCompact(r, 0) != "" && r.offset < t.forcedTo)
	w.countIf("spared by a disputed lag", t.config.CompactionLag == 0 && r.deletedBy != nil && r.offset < t.forcedTo && len(filter(w.voters, hasLag)) > len(w.voters)/2)
	w.countIf("spared by the active segment", t.mustCompact(r, t.config.CompactionLag) != "" && w.isActive(t, r.replacedBy) && time.Since(r.replacedBy.appendedAt) > 2*tombstoneAgeOf(t.config))
	w.countIf("spared by compact", given[cleanupPolicy] == "compact" && age > 0 && time.Since(r.appendedAt) > age+shortWhile)
	w.countIf("spared despite a null value", t.config.Keys == record.KeysHistory && isCompacted(r.replacedBy) && r.replacedBy.nulls.isValueNull)
	w.countIf("spared empty key", t.config.Keys == record.KeysNewest && hasEmptyKey(r) && slices.ContainsFunc(t.records[r.offset+1:], hasEmptyKey))
}

// countGone counts the circumstances of a deletion that has only one cause.
func (w *world) countGone(t *topic, r *item) {
	if len(r.allowed) != 1 {
		return
	}
	why, given := r.allowed[0], w.topics[t.base()].given
	w.countIf("gone after the lag", isCompaction(why) && t.config.CompactionLag > 0 && r.offset >= t.forcedTo)
	w.countIf("gone by a null value", why == keyDeleted && r.deletedBy.nulls.isValueNull)
	w.countIf("gone from a later partition", t.number() > 0)
	w.countIf("gone by retention.ms", why == topicAge && given[retentionMs] != reset)
	w.countIf("gone by retention.bytes", why == topicSize && given[retentionBytes] != reset)
}
