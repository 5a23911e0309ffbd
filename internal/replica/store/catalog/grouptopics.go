package catalog

import (
	"iter"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file shows the topics as the coordinator assigns them.

// TopicsVersion changes whenever a topic is created, grown or deleted. Unlike Changes, it ignores cursors and settings.
type TopicsVersion struct {
	nextID uint64
	rows   int
}

// TopicsVersion returns the current version, which is not zero.
func (c *Catalog) TopicsVersion() TopicsVersion {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return TopicsVersion{c.summary.NextID, len(c.slots)}
}

// BareNames yields the names of the topics that Kafka's clients see. It holds no lock meanwhile.
func (c *Catalog) BareNames() iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range c.namesFrom("") {
			isBare := len(name) <= record.MaxTopicName && record.BaseTopic(name) == name
			if isBare && !yield(name) {
				return
			}
		}
	}
}

// Assignable returns the id and the partition count that Kafka's clients see for a bare name, or zeros.
func (c *Catalog) Assignable(name string) (id uint64, partitions int) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if s := c.slots[name]; s != nil {
		return s.staged.ID, c.partitions(name)
	}
	return 0, 0
}

// NamedPartitions is some partitions of a topic.
type NamedPartitions struct {
	Topic   string
	ID      uint64
	Indexes []int32
}

// NamePartitions returns a member's partitions by topic, without those of deleted topics.
func (c *Catalog) NamePartitions(partitions entry.Partitions) (named []NamedPartitions) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for id, indexes := range partitions.ByTopic() {
		if s := c.byID[id]; s != nil {
			named = append(named, NamedPartitions{s.staged.Name, id, indexes})
		}
	}
	return named
}
