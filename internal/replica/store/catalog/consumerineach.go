package catalog

import (
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// ConsumerInEach returns the consumer of each partition that has it, for a name with a bare topic. They are of one moment, so a
// change of all partitions shows in all of them or in none.
func (c *Catalog) ConsumerInEach(name record.Consumer) []*machine.Consumer {
	c.mu.RLock()
	defer c.mu.RUnlock()
	partitions := c.rowNames(name.Topic)
	all := make([]*machine.Consumer, 0, len(partitions))
	for _, partition := range partitions {
		name.Topic = partition
		if s, exists := c.consumers.Get(namedConsumer{name: name}); exists {
			all = append(all, s.state)
		}
	}
	return all
}
