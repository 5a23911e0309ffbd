package sim

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// cutStamps has the machine.CutStamp of each topic with partitions, by the id of partition 0. Only control entries change them.
type cutStamps map[uint64]uint64

func cutStampsOf(m *machine.Machine) cutStamps {
	partitions := map[string][]*machine.Topic{}
	for t := range m.Topics() {
		if t.Config.IsPartitioned() {
			base := record.BaseTopic(t.Name)
			partitions[base] = append(partitions[base], &t)
		}
	}
	stamps := cutStamps{}
	for base, all := range partitions {
		first, _ := m.Topic(base)
		stamps[first.ID] = machine.CutStamp(slices.Values(all))
	}
	return stamps
}

// withoutStale returns c without the trims and cuts whose checks another cut has outdated. They must delete nothing.
func (s cutStamps) withoutStale(c entry.Control, model *simModel) entry.Control {
	for _, check := range c.CutChecks() {
		if check.Stamp == 0 || check.Stamp == s[check.Topic] {
			continue
		}
		c.Topic = nil
		c.Cuts = slices.DeleteFunc(slices.Clone(c.Cuts), func(cut entry.Cut) bool {
			return model.topics[cut.Topic-1].whole == model.topics[check.Topic-1].whole
		})
	}
	return c
}
