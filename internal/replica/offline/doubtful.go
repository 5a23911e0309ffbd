package offline

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// findDoubtful returns, by id, the offset of machine.Overlap.DoubtEnd in each partition that has records below it (K4).
func (x *exporter) findDoubtful() (map[uint64]record.Offset, error) {
	partitions := make(map[string][]*machine.Topic)
	for t := range x.records.m.Topics() {
		// A topic may get keys after the import. Only the programs that know format 5 can import its doubts.
		mayNeedDoubts := t.HasKeys() || x.records.m.Format() >= entry.Format5
		if base := record.BaseTopic(t.Name); mayNeedDoubts && t.Config.IsPartitioned() {
			partitions[base] = append(partitions[base], &t)
		}
	}
	// That offset would be the lowest if the floor were there.
	search := *x
	search.topics = nil
	for _, t := range x.topics {
		if end := machine.OverlapOf(slices.Values(partitions[record.BaseTopic(t.Name)])).DoubtEnd; end > t.Floor && t.HasRecords() {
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

// restoreDoubts gives the partitions what their source knew of its cuts. It needs format 5. Each gets a checked cut that deletes
// nothing.
func (i *importer) restoreDoubts() error {
	if err := i.flush(); err != nil {
		return err
	}
	for _, t := range i.x.Header.Topics {
		if t.DoubtfulBefore == 0 && t.RevivedBefore == 0 {
			continue
		}
		first, _ := i.m.Topic(record.BaseTopic(t.Name))
		made, _ := i.m.Topic(t.Name)
		check := entry.CutCheck{Topic: first.ID, Doubts: []entry.Doubts{{Partition: made.ID, DoubtfulBefore: t.DoubtfulBefore, RevivedBefore: t.RevivedBefore}}}
		if err := i.append(entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: t.Name, Checked: &check})); err != nil {
			return err
		}
	}
	return nil
}
