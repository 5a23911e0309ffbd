package offline

import (
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// findDoubtful returns, by id, the offset of machine.Overlap.DoubtEnd in each partition that has records below it (K4).
func (x *exporter) findDoubtful() (map[uint64]record.Offset, error) {
	partitions := make(map[string][]*machine.Topic)
	for t := range x.records.m.Topics() {
		if base := record.BaseTopic(t.Name); t.HasPartitionedKeys() {
			partitions[base] = append(partitions[base], &t)
		}
	}
	// That offset would be the lowest if the floor were there.
	search := *x
	search.topics = nil
	for _, t := range x.topics {
		if end := machine.OverlapOf(slices.Values(partitions[record.BaseTopic(t.Name)])).DoubtEnd; end > t.Floor {
			t.Floor = end
			t.Lowest = t.Next
			search.topics = append(search.topics, t)
		}
	}
	offsets := make(map[uint64]record.Offset)
	if search.topics == nil {
		return offsets, nil
	}
	err := search.findFirst(0)
	for _, t := range search.topics {
		offsets[t.ID] = t.Lowest
	}
	return offsets, err
}
