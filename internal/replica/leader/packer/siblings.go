package packer

import (
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// areSiblingsIndexed reports whether the key files cover the other partitions of t's topic. Until they do, a pass
// cannot see that a deleted key has an older record in another partition. It could remove the tombstone, and the older
// record would become the key's value again (K4).
func (l *leader) areSiblingsIndexed(v *catalog.View, t *catalog.Topic) bool {
	isOlderThanKeys := func(r manifest.Run) bool { return r.Index.Planned < t.Keys.Since }
	if !t.HasPartitionedKeys() || t.Keys.TombstoneEnd == 0 || !slices.ContainsFunc(v.Runs, isOlderThanKeys) {
		return true
	}
	return !slices.ContainsFunc(l.Catalog.Siblings(t.ID).Topics, func(id uint64) bool {
		sibling, err := l.Catalog.FindID(id)
		return err != nil || !isIndexed(v, &sibling)
	})
}

// noteHiding marks the topics that had to keep an expired tombstone, as listed in pack.Removal.Hiding.
func (p *pass) noteHiding(ids []uint64) {
	for i := range p.topics {
		if slices.Contains(ids, p.topics[i].id) {
			p.topics[i].isHiding = true
		}
	}
}

// rest suspends the passes that would only remove a topic's expired tombstones, after a pass had to keep them because
// they hide records of other partitions. Another pass would have the same result. The rest ends when progressOf
// changes, as those records may then be gone, or at the time until.
type rest struct {
	progress uint64
	until    time.Time
}

// progressOf returns a number that rises when a pass or a purge may have removed a record of any partition of t.
func (l *leader) progressOf(v *catalog.View, t *catalog.Topic) uint64 {
	return v.Purged + l.Catalog.Keys.CompactionSum(t.ID)
}

func (l *leader) isResting(v *catalog.View, t *catalog.Topic) bool {
	r := l.keys.rests[t.ID]
	return time.Now().Before(r.until) && r.progress == l.progressOf(v, t)
}

// noteRests begins a rest for each topic that has kept a hiding tombstone in the pass that has just ended.
func (w *keyWork) noteRests() {
	if w.rests == nil {
		w.rests = make(map[uint64]rest)
	}
	now := time.Now()
	maps.DeleteFunc(w.rests, func(_ uint64, r rest) bool { return now.After(r.until) })
	for _, t := range w.pass.topics {
		if t.isHiding && t.skipsTo == 0 {
			w.rests[t.id] = rest{t.progress, now.Add(passInterval)}
		}
	}
}
