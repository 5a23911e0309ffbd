package mirror

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// Each partition is a pair of its own. This file has what ties them together, and the rest that Kafka's clients store.

// stopWithFirstPartition stops a partition whose topic gets no bindings. Its count and settings travel with partition 0,
// which sorts first.
func (c *comparison) stopWithFirstPartition(p *pair) {
	base := record.BaseTopic(p.name)
	if base == p.name || stateOf(c.link) == entry.Promote || p.state != New && !p.isFlowing() {
		return
	}
	if first := c.find(base); first != nil && (first.state == Foreign || first.state == Recreated || first.state == Refused) {
		p.stop(first.state, "it is a partition of %q, which is stopped", base)
	}
}

// awaitsGrowth reports whether p is partition 0 of a copy with too few partitions. The target's quota may have refused them.
func (p *pair) awaitsGrowth() bool {
	return record.BaseTopic(p.name) == p.name && p.target.GetPartitions() < p.source.GetPartitions()
}

// kafkaSettingsOf returns those of a source's topic, if the target can store them. The native settings have all their effect.
func (c *comparison) kafkaSettingsOf(t *nodev1.MirrorTopic) record.KafkaSettings {
	if !c.storesExtensions() {
		return ""
	}
	return record.KafkaSettings(t.GetKafkaSettings())
}

// hasOutdatedKafkaSettings ignores the pairs that a setting of the copy overrides, as the target does.
func (c *comparison) hasOutdatedKafkaSettings(p *pair) bool {
	follow := kafkaconf.FollowWithAppendTime
	if c.link.GetRestore() {
		follow = kafkaconf.FollowWithFactor
	}
	want := follow(c.kafkaSettingsOf(p.source), c.configOf(p.source), apiconf.FromNode(p.target))
	return string(want) != p.target.GetKafkaSettings()
}

// fitTombstones removes the headers of tombstones for a target before format 4, whose older nodes could not erase them.
func (c *comparison) fitTombstones(b *nodev1.MirrorBatch) {
	if c.storesExtensions() || record.TombstoneEnd(b.GetRecords()) == 0 {
		return
	}
	var fitted []byte
	for rest := b.GetRecords(); len(rest) > 0; {
		rec, after, err := record.Cut(rest)
		if err != nil {
			return // the target refuses the batch
		}
		if record.IsTombstone(rec) {
			rec = record.WithoutAnyHeader(rec)
		}
		fitted = record.AppendToBatch(fitted, rec)
		rest = after
	}
	b.Records = fitted
}
