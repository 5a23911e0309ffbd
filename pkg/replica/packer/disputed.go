package packer

import (
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// isDisputed reports whether a topic block may keep the records that a pass over t would remove, by its mode or its lag. A forced
// pass waits too, unless the topic has history and no lag. outdated is the result of Config.Outdated.
func isDisputed(t *catalog.Topic, outdated map[string]record.TopicConfig) bool {
	_, isOutdated := outdated[t.Name]
	isForced := !t.Keys.IsCleanTo(t.Keys.Due)
	return isOutdated && (!isForced || t.Config.Keys == record.KeysNewest || t.Config.CompactionLag > 0)
}

// CompactsDisputed reports whether a swap compacts a topic whose history a topic block may keep. Node.Propose asks while no
// reload is in flight.
func (p *Packer) CompactsDisputed(s *manifest.Swap) bool {
	outdated := p.Outdated()
	return slices.ContainsFunc(s.Compacted, func(c manifest.Compacted) bool {
		t, err := p.Catalog.FindID(c.Topic)
		t.Keys = p.Catalog.KeysOf(c.Topic)
		return err == nil && isDisputed(&t, outdated)
	})
}

// isForcedPassDisputed reports whether a purge has to wait for the voters' agreement.
func (p *Packer) isForcedPassDisputed() bool {
	outdated := p.Outdated()
	for name := range outdated {
		t, err := p.Catalog.Find(name)
		t.Keys = p.Catalog.KeysOf(t.ID)
		if err == nil && isDisputed(&t, outdated) && !t.Keys.IsCleanTo(t.Keys.Due) {
			return true
		}
	}
	return false
}

// whyPacksAreUnpurged tells the caller of an erasure what the leader's tasks wait for.
func (p *Packer) whyPacksAreUnpurged() string {
	if p.isForcedPassDisputed() {
		// The caller may lack the permission to learn the topic's name.
		return "waits until the voters agree on a topic's compaction; give all nodes the same topic blocks"
	}
	return "waits for the rewritten packs"
}
