package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/pkg/commitlog"
)

// acceptEchoes follows the parts of a batch in the entry at index.
func (m *Machine) acceptEchoes(b *entry.Batch, outcomes []PartOutcome, index uint64, result *Result) {
	for _, e := range b.Echoes {
		if outcomes[e.Part].Verdict != Accepted {
			// The echo of a retried deletion would delete a value that was written after the first attempt.
			continue
		}
		p := b.PartOf(&e)
		if t := m.topics.byName(p.Topic); t.HasKeys() {
			strays := t.strays()
			m.acceptAt(t, p, commitlog.Applied{Index: index, Pos: e.Pos, Timestamp: b.Timestamp}, result)
			// An echo hides no more than its part does. As a stray, it would make every earlier value doubtful after a cut.
			keys := &m.topics.byID.Edit(t.ID).Keys.Partition
			keys.strays = strays
			keys.echoEnd = m.Next
		}
	}
}
