package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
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

// applyEchoes carries out those echoes of a batch that lead accepted, and returns the rest of that.
func (s *Salvage) applyEchoes(b *entry.Batch, accepted []commitlog.Applied) ([]commitlog.Applied, error) {
	for _, e := range b.Echoes {
		if len(accepted) == 0 || accepted[0].Pos != e.Pos {
			continue
		}
		p := b.PartOf(&e)
		s.names[accepted[0].Link.Topic] = p.Topic
		if _, err := s.append(&accepted[0], p, record.Transaction{}); err != nil {
			return nil, err
		}
		accepted = accepted[1:]
	}
	return accepted, nil
}
