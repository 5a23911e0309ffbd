package packer

import (
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// areSiblingsIndexed reports whether the key files have the records of the other partitions of t. Until then, a pass could
// remove a tombstone that hides one of them (K4).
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

// noteHiding takes the Hiding of a pack.Removal.
func (p *pass) noteHiding(ids []uint64) {
	for i := range p.topics {
		if slices.Contains(ids, p.topics[i].id) {
			p.topics[i].isHiding = true
		}
	}
}

// rest spares a topic further passes while its only tombstones hide records, and nothing has removed any of those.
type rest struct {
	progress uint64
	until    time.Time
}

// progressOf returns a number that rises when a pass or a purge may have removed a record of any partition of t.
func (l *leader) progressOf(v *catalog.View, t *catalog.Topic) uint64 {
	return v.Purged + l.Catalog.CompactionSum(t.ID)
}

func (l *leader) isResting(v *catalog.View, t *catalog.Topic) bool {
	r := l.keys.rests[t.ID]
	return time.Now().Before(r.until) && r.progress == l.progressOf(v, t)
}

// noteRests follows the end of a pass.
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
