package mirror

import (
	"iter"
	"slices"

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

// holdPartitions makes the partitions of a topic wait while one of them is stopped. If they went on, its records would
// later arrive behind newer ones (R12).
func holdPartitions(pairs []*pair) {
	isStopped := map[string]bool{} // by the topic's bare name
	for _, p := range pairs {
		if p.problem != "" {
			isStopped[record.BaseTopic(p.name)] = true
		}
	}
	for _, p := range pairs {
		if p.state == Copying && isStopped[record.BaseTopic(p.name)] {
			p.state = Waiting
		}
	}
}

// isHeld reports whether a partition belongs to a topic that the mirror knows, and does not read.
func (c *comparison) isHeld(name string) bool {
	first := c.find(record.BaseTopic(name))
	return first != nil && first.name != name && !first.isFlowing()
}

// byWholeConsumer sorts changes, and yields those for all partitions of one cursor or queue at a time.
func byWholeConsumer(changes []entry.CopiedConsumer) iter.Seq[[]entry.CopiedConsumer] {
	order := func(a, b entry.CopiedConsumer) int {
		a.Topic = record.BaseTopic(a.Topic)
		b.Topic = record.BaseTopic(b.Topic)
		return a.Compare(b.Consumer)
	}
	slices.SortFunc(changes, order)
	return func(yield func([]entry.CopiedConsumer) bool) {
		first := 0
		for end := 1; end <= len(changes); end++ {
			if end < len(changes) && order(changes[first], changes[end]) == 0 {
				continue
			}
			if !yield(changes[first:end]) {
				return
			}
			first = end
		}
	}
}

// awaitsGrowth reports whether p is partition 0 of a copy with too few partitions. The target's quota may have refused them.
func (p *pair) awaitsGrowth() bool {
	return record.BaseTopic(p.name) == p.name && apiconf.FromNode(p.target).Partitions < apiconf.FromNode(p.source).Partitions
}

func kafkaSettingsOf(t *nodev1.MirrorTopic) record.KafkaSettings {
	return record.KafkaSettings(t.GetKafkaSettings())
}

// hasOutdatedKafkaSettings ignores the pairs that a setting of the copy overrides, as the target does.
func (c *comparison) hasOutdatedKafkaSettings(p *pair) bool {
	source := kafkaconf.Topic{Config: apiconf.FromNode(p.source), Pairs: kafkaSettingsOf(p.source)}
	want := source.ForCopy(apiconf.FromNode(p.target), int(c.target.GetFormat()), c.link.GetRestore())
	return string(want) != p.target.GetKafkaSettings()
}
