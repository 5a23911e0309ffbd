package packer

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// isDisputed reports whether t must not be compacted now, because a topic block may keep the records that a pass would
// remove. outdated is the result of Config.Outdated.
//
// A pass for an erasure is the exception. It goes ahead if the topic keeps its history, so that only deleted keys lose
// records, and if no compaction_lag could protect those records.
func (p *Packer) isDisputed(t *catalog.Topic, outdated map[string]record.TopicConfig) bool {
	_, isOutdated := outdated[t.Name]
	isForced := !t.Keys.IsCleanTo(t.Keys.Due)
	return isOutdated && (!isForced || t.Config.Keys == record.KeysNewest || p.mayHaveLag(t))
}

// mayHaveLag reports whether t has a compaction_lag, or may get one from a topic block.
func (p *Packer) mayHaveLag(t *catalog.Topic) bool {
	return t.Config.CompactionLag > 0 || p.DisputesLag != nil && p.DisputesLag(t.Name, t.Config)
}

// CompactsDisputed reports whether a swap compacts a topic whose records a topic block may keep. Node.Propose calls it
// while no reload is in flight, and then refuses such a swap.
func (p *Packer) CompactsDisputed(s *manifest.Swap) bool {
	outdated := p.Outdated()
	return slices.ContainsFunc(s.Compacted, func(c manifest.Compacted) bool {
		t, err := p.Catalog.FindID(c.Topic)
		t.Keys = p.Catalog.KeysOf(c.Topic)
		return err == nil && p.isDisputed(&t, outdated)
	})
}

// isAwaitedPassDisputed reports whether the purge has to wait for the voters' agreement.
func (l *leader) isAwaitedPassDisputed() bool {
	if len(l.purge.passes) == 0 {
		return false
	}
	outdated := l.Outdated()
	for id := range l.purge.passes {
		if t, err := l.Catalog.FindID(id); err == nil && l.isDisputed(&t, outdated) {
			return true
		}
	}
	return false
}

// isAwaitedPassBehindOpen reports whether the purge has to wait for a transaction, since no pass covers an open record.
func (l *leader) isAwaitedPassBehindOpen() bool {
	for id := range l.purge.passes {
		if t, err := l.Catalog.FindID(id); err == nil && t.ReadEnd() < t.Keys.Due {
			return true
		}
	}
	return false
}

// whyPacksAreUnpurged tells the caller of an erasure what the leader's tasks wait for.
func (p *Packer) whyPacksAreUnpurged() string {
	if p.awaitsVoters.Load() {
		// The caller may lack the permission to learn the topic's name.
		return "waits until the voters agree on a topic's compaction; give all nodes the same topic blocks"
	}
	if p.awaitsTransaction.Load() {
		return "waits for the end of a Kafka transaction in a topic that it must compact; logd transaction list shows it"
	}
	return "waits for the rewritten packs"
}
