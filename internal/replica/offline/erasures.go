package offline

import (
	"cmp"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// erasures returns all erasures of which the node has a trace. Those of a state are too few: it drops them once the packs are
// rewritten, while segments still have the records. And an acknowledged erasure may not be known as committed. m may be nil.
func (o *Node) erasures(m *machine.Machine) (all manifest.Erasures, _ error) {
	defer o.restoreFindings(o.findings)
	collect := func(e *Entry) error {
		if x := e.control.Erase; x != nil && !e.isRefused {
			var t machine.Topic
			if m != nil {
				t, _ = m.TopicByID(x.Topic)
			}
			for _, offsets := range x.Ranges {
				all = append(all, manifest.Erasure{Range: offsets, Topic: x.Topic, KeepsKeys: t.HasKeys() && t.Keys.Since < e.Index})
			}
		}
		return nil
	}
	if m != nil {
		if m.Format() < entry.FormatTables { // older formats have no erasures
			return nil, nil
		}
		if err := o.replay(&replayer{lastIndex: m.Applied}, collect); err != nil {
			return nil, err
		}
		if all == nil && m.Manifest().Urgent == 0 {
			return nil, nil
		}
		all = slices.Clone(m.Manifest().Erasures)
	}
	r, err := o.replayerBefore(0, false)
	if err != nil {
		return nil, err
	}
	if r.m != nil {
		all = append(all, r.m.Manifest().Erasures...)
	}
	err = o.replay(r, collect)
	return joinErasures(all), err
}

// joinErasures sorts erasures, and removes their overlaps. A record that has lost its key does not get it back.
func joinErasures(all manifest.Erasures) (joined manifest.Erasures) {
	type edge struct {
		topic     uint64
		at        record.Offset
		keepsKeys bool
		step      int
	}
	var edges []edge
	for _, x := range all {
		edges = append(edges, edge{x.Topic, x.From, x.KeepsKeys, 1}, edge{x.Topic, x.To, x.KeepsKeys, -1})
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.at, b.at)) })
	open := map[bool]int{} // by KeepsKeys
	for i, e := range edges {
		open[e.keepsKeys] += e.step
		if open[true]+open[false] > 0 && e.at < edges[i+1].at {
			joined = append(joined, manifest.Erasure{Range: manifest.Range{From: e.at, To: edges[i+1].at}, Topic: e.topic, KeepsKeys: open[false] == 0})
		}
	}
	return joined
}

// Visible returns the records of an entry's batch as readers see them, so with placeholders for erased ones. A batch that was
// not accepted may be a retry of any other, so it has no visible records if its topic has an erasure.
func (s Records) Visible(b *Batch) []byte {
	rule := manifest.Rule{Erased: s.erased}
	switch {
	case b.Verdict == VerdictAccepted:
		if s.records != nil {
			t, _ := s.records.m.TopicByID(b.TopicID)
			rule.Nulls = t.Keys.Nulls
			rule.Aborted = s.records.hidden()
		}
		hidden := record.Batch{First: b.FirstOffset, Count: b.Count, Records: b.Records}
		rule.Visibility(b.TopicID).Show(&hidden)
		return hidden.Records
	case b.Part.Kafka != nil && b.Part.Kafka.Opened != 0: // it may repeat an aborted batch
		return nil
	case len(s.erased) == 0:
		return b.Records
	case s.records != nil:
		if t, ok := s.records.m.Topic(b.Topic); ok && !rule.Visibility(t.ID).Hides(0, math.MaxUint64) {
			return b.Records
		}
	}
	return nil
}
