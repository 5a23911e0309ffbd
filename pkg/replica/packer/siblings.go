package packer

import (
	"slices"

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
