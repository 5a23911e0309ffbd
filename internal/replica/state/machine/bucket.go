package machine

import (
	"io"
	"math"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/wire/record"
)

func (m *Machine) setBucket(b manifest.Bucket) Verdict {
	b.Index = m.Applied
	if b.Term != m.term {
		// The entry replaces the whole state of the bucket, so a proposal from an earlier term would undo what other
		// leaders have done since.
		return Stale
	}
	m.topics.packs.Bucket = b
	return Accepted
}

// noteChange makes a restore point due.
func (m *Machine) noteChange() {
	if m.topics != nil && m.topics.packs.Bucket.Tokens != "" {
		m.topics.changed = m.Applied
	}
}

// HasChanged reports whether the newest restore point lacks anything. It ignores the entries that an idle cluster writes.
func (m *Machine) HasChanged() bool {
	b := m.Manifest().Bucket
	return b.PointIndex == 0 || m.topics.changed > b.PointIndex
}

// Frozen is what a restore point takes from the state at one entry. It is immutable.
type Frozen struct {
	Term, Index    uint64
	LogFloor, Next record.Position
	Manifest       manifest.Manifest
	Rules          manifest.Rules // only for the records from LogFloor on
	// State lacks the runs, which still have to reach Next. It also lacks all but the newest request ids, which would be most of it.
	State *Snapshot
}

// Freeze needs format 3. It copies no table.
func (m *Machine) Freeze() *Frozen {
	rules := map[uint64]manifest.Rule{record.OutcomesTopicID: m.Rule(record.OutcomesTopicID)}
	floor := m.LogFloor()
	for t := range m.topics.byID.All {
		if t.PositionAfter > floor {
			rules[t.ID] = m.Rule(t.ID)
		}
	}
	// The changes go to copies, since the machine itself keeps its runs and request ids.
	lean := *m
	topics := *m.topics
	lean.topics = &topics
	topics.requestIDs = requestid.New()
	topics.packs.Runs = nil
	return &Frozen{m.term, m.Applied, floor, m.Next, m.Manifest(), func(id uint64) manifest.Rule {
		if rule, ok := rules[id]; ok {
			return rule
		}
		return manifest.Rule{Floor: math.MaxUint64}
	}, lean.Snapshot()}
}

// Thaw returns the machine of a restore point, from Frozen.State and the point's manifest.
func Thaw(state io.Reader, packs *manifest.Manifest) (*Machine, error) {
	m, err := Read(state)
	if err != nil {
		return nil, err
	}
	if m.topics == nil || max(m.Lowest, packs.Packed) != m.Next {
		// A restore point has no log, so a record that is neither deleted nor packed would be missing.
		return nil, ErrMalformed
	}
	m.topics.packs.Head = packs.Head
	m.topics.packs.Runs = packs.Runs
	return m, nil
}
