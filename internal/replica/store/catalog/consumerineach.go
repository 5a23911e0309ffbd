package catalog

import (
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// InEach returns the consumer of each partition that has it, for a name with a bare topic. They are of one moment, so a
// change of all partitions shows in all of them or in none.
func (cs *Consumers) InEach(name record.Consumer) []*machine.Consumer {
	cs.c.mu.RLock()
	defer cs.c.mu.RUnlock()
	partitions := cs.c.rowNames(name.Topic)
	all := make([]*machine.Consumer, 0, len(partitions))
	for _, partition := range partitions {
		name.Topic = partition
		if s, exists := cs.all.Get(namedConsumer{name: name}); exists {
			all = append(all, s.state)
		}
	}
	return all
}
