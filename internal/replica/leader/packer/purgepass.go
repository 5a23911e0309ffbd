package packer

import (
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// awaitedPass is the compaction of one topic that a purge waits for.
type awaitedPass struct {
	through record.Offset // the topic must become clean up to here
	cutoff  time.Time     // with a compaction_lag, the records below through were appended before it; zero until that is checked
}

// forcedPasses returns the compactions that erasures of keys have asked for, and that are not finished, by topic.
func (l *leader) forcedPasses(v *catalog.View) map[uint64]*awaitedPass {
	passes := make(map[uint64]*awaitedPass)
	for _, id := range l.Catalog.Keys.KeyedTopics() {
		k := l.Catalog.KeysOf(id)
		if k.IsCleanTo(k.Due) {
			continue
		}
		// With a compaction_lag, a topic's clean offset stays below Keys.Due long after the erasure's purge has ended.
		// So only a new erasure counts. Otherwise, with a lag of 30 days, each purge in the next 30 days would wait for
		// a pass over this topic.
		if l.Catalog.Keys.MayHaveErasureAfter(id, v.Purged) {
			passes[id] = &awaitedPass{through: k.Due}
		}
	}
	return passes
}

// isPassOver reports whether a topic is compacted as far as the purge asks and its compaction_lag allows. The erased contents
// do not depend on the pass: the purge's rewrites replace them by placeholders.
func (l *leader) isPassOver(id uint64, awaited *awaitedPass) bool {
	t, err := l.Catalog.FindID(id)
	if err != nil {
		return l.Catalog.KeysOf(id).Since == 0 // it is deleted
	}
	if t.Config.CompactionLag == 0 {
		return t.Keys.IsCleanTo(awaited.through)
	}
	// Keep the cutoff of the first call. With a moving one, more records of a busy topic would keep becoming old
	// enough, and the purge would never end. But take an earlier cutoff, as after a raised lag or with a clock in
	// doubt, since no pass could reach the former offset for a long time.
	cutoff := l.Guarded.Read().Cutoff(t.Config.CompactionLag)
	if awaited.cutoff.IsZero() || cutoff.Before(awaited.cutoff) {
		aged, err := l.firstAfter(&t, cutoff)
		if err != nil {
			if pack.InBucket(err) == nil {
				l.lastFailure.Store(new("purge: " + err.Error()))
			}
			return false
		}
		awaited.through = min(awaited.through, aged)
		awaited.cutoff = cutoff
		if t.Keys.Through > aged {
			// An unfinished pass with a shorter lag has raised Through. No pass can begin until the records below it are old enough.
			return true
		}
	}
	return t.Keys.IsCleanTo(awaited.through)
}

// beginPurgePass gives the topics that the purge awaits a pass of their own. A pass ends for all its topics together, so in
// a shared one an erasure would wait for the largest of them.
func (l *leader) beginPurgePass(v *catalog.View, disk Disk) {
	w := &l.keys
	if w.isPurgePass() || len(l.purge.passes) == 0 || v.LogFloor() < l.purge.end {
		return
	}
	next := pass{from: v.Packed, to: v.Packed, began: time.Now()}
	outdated := l.Outdated()
	for _, id := range slices.Sorted(maps.Keys(l.purge.passes)) {
		t, err := l.Catalog.FindID(id)
		if err != nil || next.began.Before(w.stuck[id]) || !isIndexed(v, &t) {
			continue
		}
		if due, ok := l.planPass(v, &t, outdated, disk); ok {
			next.topics = append(next.topics, due)
			next.from = min(next.from, t.CompactionFloor())
		}
		if len(next.topics) == manifest.MaxCompacted {
			break
		}
	}
	if next.topics != nil {
		w.interruptWith(next)
	}
}

func isIndexed(v *catalog.View, t *catalog.Topic) bool {
	for range v.Unindexed(t) {
		return false
	}
	return true
}

// isPurgePass reports whether the current pass is that of a purge.
func (w *keyWork) isPurgePass() bool { return w.paused != nil }

// interruptWith pauses the current pass, if any, until next has ended. It removes the topics of next from the paused
// pass. That pass would later try to lower their clean offsets, which the state machine refuses.
func (w *keyWork) interruptWith(next pass) {
	isTaken := make(map[uint64]bool)
	for _, t := range next.topics {
		isTaken[t.id] = true
	}
	paused := w.pass
	paused.topics = slices.DeleteFunc(paused.topics, func(t passTopic) bool { return isTaken[t.id] })
	if len(paused.topics) == 0 {
		paused.topics = nil
	}
	w.paused = &paused
	w.pass = next
}
