package machine

import (
	"encoding/binary"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// A part for the bare name of a topic with several partitions stays one part, so that its sequence and its request id do
// not depend on their count. The leader sorts its records by partition, and the machine appends a piece to each.

// SpreadOutcome says how the attempt that appended a part has divided it.
type SpreadOutcome struct {
	Partitions uint16          // the count by which it went; 1: all records are in partition 0
	Offsets    []record.Offset // of each piece; nil: the leader finds them by PartOutcome.Position
	// IsRestored says that a restore has given the pieces other positions. The leader finds them by PartOutcome.Offset, which is
	// that of the first piece.
	IsRestored bool
}

func inFirstPartition(offset record.Offset) *SpreadOutcome {
	return &SpreadOutcome{Partitions: 1, Offsets: []record.Offset{offset}}
}

// hasSeveralPartitionsFor reports whether t, which may be nil, has several partitions, of which p means no particular one.
func (t *Topic) hasSeveralPartitionsFor(p *record.Part, done *record.Mark) bool {
	return t != nil && t.Config.IsPartitioned() && !p.MeansOnePartition(done)
}

// takesSpread reports whether t takes a part that the leader has divided by count. A part that a growth has overtaken goes
// where it would have gone just before. A refusal would end its stream, whose later records may be appended already.
func (s *topics) takesSpread(t *Topic, count int) bool {
	if count >= t.Config.PartitionCount() {
		return count == t.Config.PartitionCount()
	}
	if s.Format >= entry.Format6 {
		return true
	}
	// Before format 6, these topics rely on each key having one partition.
	isByKey := func(queue record.Consumer) bool { return s.consumers.Get(queue).ByKey }
	return t.Config.Keys != record.KeysHistory && !slices.ContainsFunc(s.queues.of(t.Name), isByKey)
}

// judgeAppend is judgeRows for any group.
func (m *Machine) judgeAppend(b *entry.Batch, group []record.Part, out []PartOutcome) PartOutcome {
	for i := range group {
		if group[i].IsSpread() {
			return m.judgePieces(b, group, out)
		}
	}
	return m.judgeRows(b, group, out)
}

func (m *Machine) judgePieces(b *entry.Batch, group []record.Part, out []PartOutcome) PartOutcome {
	var pieces []record.Part
	var partOf []int // by piece
	for i := range group {
		p := &group[i]
		if t := m.topics.byName(p.Topic); p.IsSpread() && (t == nil || !m.topics.takesSpread(t, int(p.Spread.Partitions))) {
			return PartOutcome{Verdict: OtherPartitions, Cause: i}
		}
		for _, piece := range p.Pieces {
			pieces = append(pieces, piece)
			partOf = append(partOf, i)
		}
	}
	outcomes := make([]PartOutcome, len(pieces))
	if refusal := m.judgeRows(b, pieces, outcomes); refusal.Verdict != Accepted {
		refusal.Cause = partOf[refusal.Cause]
		return refusal
	}
	for n, i := range partOf {
		switch o := outcomes[n]; {
		case !group[i].IsSpread():
			out[i] = o
		case n == 0 || partOf[n-1] != i:
			out[i] = PartOutcome{Offset: o.Offset, Spread: &SpreadOutcome{Partitions: group[i].Spread.Partitions, Offsets: []record.Offset{o.Offset}}}
		default:
			out[i].Spread.Offsets = append(out[i].Spread.Offsets, o.Offset)
		}
	}
	return PartOutcome{}
}

// acceptPieces appends the spread part i of a batch in the entry at index.
func (m *Machine) acceptPieces(b *entry.Batch, i int, index uint64, result *Result) {
	for at, piece := range b.Parts[i].Pieces {
		t := m.topics.byName(piece.Topic)
		if piece.Due != 0 {
			m.schedule(&piece, t.Next, result)
		}
		m.acceptAt(t, &piece, commitlog.Applied{Index: index, Pos: b.PartPos[i] + at, Timestamp: b.Timestamp}, result)
	}
}

// repeatedSpread returns how the first attempt of a resent batch has divided p, which is its part i.
func (m *Machine) repeatedSpread(first rememberedBatch, i int, p *record.Part, done *record.Mark) *SpreadOutcome {
	switch {
	case first.spreads != nil && first.spreads[i] != 0:
		return &SpreadOutcome{Partitions: first.spreads[i]}
	case m.topics.byName(p.Topic).hasSeveralPartitionsFor(p, done):
		return &SpreadOutcome{Partitions: 1}
	}
	return nil
}

// The request id of a spread part takes one row, or the deduplication window would shrink with the count of partitions.
// In place of an offset, the row has these bits:
//
//	the offset of its only piece, or else its position 53 | is a position 1 | count of partitions 10
//
// A position does not outlast the topic's restore. So from format 6 on, a part with several pieces has a second row:
//
//	the offset of its first piece 53 | 0 | the partition of that piece 10
const (
	spreadHasPosition = 1 << 10
	spreadCountMask   = spreadHasPosition - 1
	spreadShift       = 11
	maxSpreadOffset   = 1<<(64-spreadShift) - 1
)

// spreadID keeps such a row apart from those with plain offsets. id comes from requestIDIn.
func spreadID(id record.Key) record.Key {
	le := binary.LittleEndian
	le.PutUint64(id[8:], le.Uint64(id[8:])^mix(1, 0))
	return id
}

// firstPieceID is spreadID for the second row.
func firstPieceID(id record.Key) record.Key {
	le := binary.LittleEndian
	le.PutUint64(id[8:], le.Uint64(id[8:])^mix(2, 0))
	return id
}

// findFirstPiece returns where the part with a request id begins, if it has several pieces.
func (m *Machine) findFirstPiece(id record.Key) (partition int, _ record.Offset, known bool) {
	o, known := m.FindKey(firstPieceID(id), 0)
	return int(o.Offset & spreadCountMask), o.Offset >> spreadShift, known
}

// rememberSpread adds the request id, if any, of the spread part i. Its group begins at the part from.
func (m *Machine) rememberSpread(b *entry.Batch, from, i int, at record.Position, offsets []record.Offset) {
	p := &b.Parts[i]
	t := m.topics.byName(p.Topic) // a salvage may have lost it
	if t == nil || b.Parts[from].Key == (record.Key{}) {
		return
	}
	id := requestIDIn(t, b.Parts[from:], i-from)
	where := record.Offset(at)<<spreadShift | spreadHasPosition
	if len(offsets) == 1 && offsets[0] <= maxSpreadOffset {
		where = offsets[0] << spreadShift
	}
	m.rememberID(spreadID(id), where|record.Offset(p.Spread.Partitions), b, i)
	if len(offsets) < 2 || offsets[0] > maxSpreadOffset || m.Format() < entry.Format6 {
		return
	}
	for _, piece := range p.Pieces {
		_, partition, _ := record.SplitPartition(piece.Topic)
		m.rememberID(firstPieceID(id), offsets[0]<<spreadShift|record.Offset(partition), b, i)
		break
	}
}

// findPart is FindKey for group[i], a part for t, however many partitions t had at the first attempt.
func (m *Machine) findPart(t *Topic, group []record.Part, i int, digest uint32) (_ PartOutcome, known bool) {
	o, known := m.findID(t, requestIDIn(t, group, i), group, i, digest)
	if !known && t.Past != nil {
		return m.findInFormer(t, group, i, digest)
	}
	return o, known
}

// findID is findPart for one result of requestIDIn.
func (m *Machine) findID(t *Topic, id record.Key, group []record.Part, i int, digest uint32) (_ PartOutcome, known bool) {
	o, known := m.FindKey(id, digest)
	if !t.hasSeveralPartitionsFor(&group[i], group[0].Done) {
		return o, known
	}
	// The spread comes first, since the same id may since have been used with the name of partition 0.
	if spread, isSpread := m.findSpread(id, digest); isSpread {
		return spread, true
	}
	o.Spread = inFirstPartition(o.Offset)
	return o, known
}

func (m *Machine) findSpread(id record.Key, digest uint32) (_ PartOutcome, known bool) {
	o, known := m.FindKey(spreadID(id), digest)
	if !known {
		return o, false
	}
	stored := o.Offset
	o.Spread = &SpreadOutcome{Partitions: uint16(stored & spreadCountMask)}
	if stored&spreadHasPosition != 0 {
		o.Offset = 0
		o.Position = record.Position(stored >> spreadShift)
	} else {
		o.Offset = stored >> spreadShift
		o.Spread.Offsets = []record.Offset{o.Offset}
	}
	return o, true
}
