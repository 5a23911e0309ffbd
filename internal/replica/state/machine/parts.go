package machine

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// PartOutcome is the verdict on a part. All parts of a group have the same verdict.
type PartOutcome struct {
	Verdict  Verdict
	Want     uint32          // Gap: the sequence that a Kafka producer must send next; Fenced: its current epoch
	Offset   record.Offset   // Accepted, Duplicate: of its first record; Conflict: the offset that part Cause would have got; KeyConflict: see judgeKey; Partitioned: the count
	Position record.Position // Repeated: of its first record
	Resent   bool            // the batcher has turned Repeated into Duplicate; the machine never sets it
	Verified bool            // Duplicate, KeyReused: the records at Offset have the same digest, so the leader need not compare them
	Cause    int             // for a refusal: the index, in the batch, of the part that caused it
	Spread   *SpreadOutcome  // Accepted, Duplicate, Repeated: set for the bare name of a topic with several partitions
	Holder   *KeyHolder      // KeyConflict: set if the key exists, and the condition covers several partitions
}

// decideParts returns the verdict on a batch in the entry at index, and carries it out.
func (m *Machine) decideParts(b *entry.Batch, index uint64, result *Result) Outcome {
	m.jumpIfOwed(b, result)
	o, first := m.producers.check(b, len(b.Parts))
	if o.Verdict != Accepted && o.Verdict != Duplicate {
		return o
	}
	o.Parts = result.newParts(len(b.Parts))
	if o.Verdict == Duplicate {
		m.judgeRepeat(b, first, o.Parts)
		return o
	}
	r := rememberedBatch{at: uint64(m.Next), parts: uint8(len(b.Parts))}
	for from, group := range record.Groups(b.Parts) {
		to := from + len(group)
		// The whole group is judged before anything changes, since nothing could undo its first parts (I31).
		m.judgeGroup(b, from, to, o.Parts)
		done := b.Parts[from].Done
		if v := o.Parts[from].Verdict; done != nil && (v == Accepted || v == Duplicate) {
			// A duplicate finishes its input too, or that would be delivered for ever. Its output is in the log: the machine
			// or the leader has compared the records (I32).
			m.applyDone(b, *done, o.Parts[from].Offset, result)
		}
		for i := from; i < to; i++ {
			if o.Parts[i].Verdict != Accepted {
				// Without this bit, a resent batch would be acknowledged with the position of another part's records.
				r.skipped |= 1 << i
				continue
			}
			p := &b.Parts[i]
			if p.IsSpread() {
				r.noteSpread(i, p.Spread.Partitions)
				m.rememberSpread(b, from, i, m.Next, o.Parts[i].Spread.Offsets)
				m.acceptPieces(b, i, index, result)
				continue
			}
			t := m.topics.byName(p.Topic)
			if t == nil {
				t = m.topics.create(p.Topic, b.Creator, b.Timestamp)
			}
			// The request id, the sequence and the jobs need the part's first offset, so they come before accept moves t.Next.
			if b.Parts[from].Key != (record.Key{}) {
				m.rememberID(requestIDIn(t, b.Parts[from:to], i-from), t.Next, b, i)
			}
			if p.Kafka.IsIdempotent() {
				m.kafkaProducers.remember(t, p.Kafka, recordsIn(group), m.Next)
			}
			if p.Due != 0 {
				m.schedule(p, t.Next, result)
			}
			if name := b.Transaction(from); name != (record.Transaction{}) {
				m.openRecords(m.topics.byID.Edit(t.ID), name, p, m.topics.transactions.ids.ofProducer(name.ProducerID).Owner)
			}
			m.accept(t, b, i, index, result)
		}
	}
	m.acceptEchoes(b, o.Parts, index, result)
	// The sequence advances even if every group was refused. Otherwise the producer's next batch would be a gap (I31).
	m.producers.append(b, r, m.Next)
	return o
}

// accept appends part i of a batch in the entry at index to t, which is nil until topics are enabled.
func (m *Machine) accept(t *Topic, b *entry.Batch, i int, index uint64, result *Result) {
	m.acceptAt(t, &b.Parts[i], commitlog.Applied{Index: index, Pos: b.PartPos[i], Timestamp: b.Timestamp}, result)
}

// acceptAt appends p to t. a has the entry, the byte offset and the time of its records.
func (m *Machine) acceptAt(t *Topic, p *record.Part, a commitlog.Applied, result *Result) {
	a.FirstOffset = uint64(m.Next)
	a.Count = p.Count
	stored := p.Records
	if p.Frames != nil { // p is a piece, so it has one
		stored = p.Frames[0].Data
		a.Decoded = p.Frames[0].Size
	}
	a.Len = uint32(len(stored))
	if t != nil {
		t = m.topics.byID.Edit(t.ID)
		m.noteKeys(t, p)
		m.topics.link(t, &a, p.Records)
		a.Link.CRC = crc32.Checksum(stored, castagnoli)
	}
	m.Next += record.Position(p.Count)
	result.Accepted = append(result.Accepted, a)
}

// judgeRepeat fills in the outcomes of a batch that was applied before, and changes nothing. The machine remembers
// which parts it skipped, but not why, so it judges those again. If a skipped part looks like a duplicate but the
// record of its Done mark is still unfinished, the part must have been refused the first time.
func (m *Machine) judgeRepeat(b *entry.Batch, first rememberedBatch, out []PartOutcome) {
	at := record.Position(first.at)
	for from, group := range record.Groups(b.Parts) {
		to := from + len(group)
		m.judgeGroup(b, from, to, out)
		done := group[0].Done
		for i := from; i < to; i++ {
			switch {
			case first.skipped&(1<<i) == 0:
				out[i] = PartOutcome{Verdict: Repeated, Position: at, Spread: m.repeatedSpread(first, i, &b.Parts[i], done)}
				at += record.Position(b.Parts[i].Count)
			case out[i].Verdict == Accepted, out[i].Verdict == Duplicate && done != nil && m.judgeMark(done) == Accepted:
				// The part would pass now, but a resent batch appends nothing. Success would acknowledge what has not
				// happened.
				out[i] = PartOutcome{Verdict: RefusedBefore, Cause: from}
			}
		}
	}
}

// judgeGroup fills in the outcomes of the group b.Parts[from:to], and changes nothing. It checks the request id
// before the mark and the conditions, so that a client that repeats a request gets its original offsets
// instead of a refusal.
func (m *Machine) judgeGroup(b *entry.Batch, from, to int, out []PartOutcome) {
	group := b.Parts[from:to]
	out = out[from:to]
	refuse := func(v Verdict, cause int, next record.Offset) {
		for i := range out {
			out[i] = PartOutcome{Verdict: v, Cause: from + cause, Offset: next}
		}
	}
	for i := range group {
		if group[i].Refused {
			refuse(Refused, i, 0)
			return
		}
	}
	if group[0].Kafka != nil {
		if o := m.judgeKafka(group); o.Verdict != Accepted {
			o.Cause = from
			for i := range out {
				out[i] = o
				o.Offset += record.Offset(group[i].Count)
			}
			return
		}
	}
	if known, cause := m.markDuplicates(b, from, out); known > 0 {
		switch o := out[cause]; {
		case o.Verdict == OtherRecords:
			refuse(OtherRecords, cause, o.Offset)
		case known < len(group):
			// Appending the group would repeat the known parts, and a Duplicate would acknowledge the missing ones.
			refuse(KeyReused, cause, o.Offset)
			out[cause].Verified = o.Verified
		}
		return
	}
	if done := group[0].Done; done != nil {
		if v := m.judgeMark(done); v != Accepted {
			// An input that is finished, or no longer the caller's, must not get another output (D3).
			refuse(v, 0, 0)
			return
		}
	}
	if o := m.judgeAppend(b, group, out); o.Verdict != Accepted {
		refuse(o.Verdict, o.Cause, o.Offset)
		for i := range out {
			out[i].Holder = o.Holder
		}
		return
	}
	if done := group[0].Done; done != nil && m.isPartlyDone(done) {
		// Another instance has appended the outputs of the batch's first records, and this group would repeat them. After
		// AlreadyDone, the client would skip the rest. A conflict comes first, since clients already handle it.
		refuse(Moved, 0, 0)
	}
}

// judgeRows returns the refusal of a group that has no spread parts, with its Cause within the group. If there is none, it
// fills in the offsets.
func (m *Machine) judgeRows(b *entry.Batch, group []record.Part, out []PartOutcome) PartOutcome {
	s := m.topics
	var created usage // the topics that the group creates
	var jobRows int
	earlier := map[string]record.Offset{} // the records of the parts so far, by topic
	for i := range group {
		p := &group[i]
		next := earlier[p.Topic]
		isLast := i == len(group)-1
		if !isLast {
			earlier[p.Topic] += record.Offset(p.Count)
		}
		v := s.checkWritable(p.Topic)
		if k := group[0].Kafka; v == Restoring && k != nil && s.passesFence(record.Transaction{ProducerID: k.ProducerID, Opened: k.Opened}, p.Topic) {
			v = Accepted
		}
		t := s.byName(p.Topic)
		if v == Accepted && !b.IsHole() {
			v = t.judgeAppendOnly(p)
		}
		isBare := t.hasSeveralPartitionsFor(p, group[0].Done) && !b.IsHole()
		switch {
		case v != Accepted:
		case b.IsHole() && !t.CanSkip(p.Count) && !t.HasKeys() && !t.hasTransactions():
			v = Conflict
		case isBare && (p.NeedsOnePartition() || p.Spread.IsDeclined):
			v = Partitioned
			next = record.Offset(t.Config.Partitions)
		case isBare && !s.takesSpread(t, 1):
			v = OtherPartitions
		case t != nil && t.refusesGroup(group[0].Done):
			v = TopicFull
		case t != nil:
			next += t.Next
		case p.HasPartitionName():
			// A topic gets all its partitions with one entry. A write would create one that the others do not count.
			v = NotFound
		case p.NeedsKeys():
			v = NoKeys
		case next > 0: // an earlier part creates it
		case s.isDeleted(p.Topic, b.Timestamp):
			// A producer that still runs would bring a deleted topic back at once.
			v = Deleted
		case s.Limits.NoCreate && b.Creator != 0:
			v = NotCreated
		default:
			// The group's new topics count together, since none exists yet. One by one, they could pass the limit.
			created = created.plus(topicUsage(p.Topic))
			v = m.admit(created, b.Creator, b.Timestamp)
		}
		var finalGap record.Offset // its length
		if t != nil {
			finalGap = t.Next - t.finalGapStart()
		} else if v == Accepted {
			finalGap = s.firstOffset(p.Topic)
			next += finalGap
		}
		// The start of a final gap will do, since no record follows what its producer has seen. An offset inside the gap rests on
		// a lost record.
		if v == Accepted && p.Conditional && p.Expected != next && p.Expected != next-finalGap {
			v = Conflict
		}
		if v == Accepted && p.NeedsKeys() {
			if o := m.judgeKey(t, p); o.Verdict != Accepted {
				o.Cause = i
				return o
			}
		}
		jobRows += s.scheduledRows(p)
		// A check after each of a thousand pieces would take quadratic time, and the last one covers them all.
		checksQuota := jobRows > 0 && (i < record.MaxParts || isLast)
		if v == Accepted && checksQuota && !s.canSchedule(group[:i+1], jobRows) {
			v = TooManyJobs
		}
		if v != Accepted {
			return PartOutcome{Verdict: v, Cause: i, Offset: next}
		}
		out[i] = PartOutcome{Offset: next}
		if isBare {
			out[i].Spread = inFirstPartition(next)
		}
	}
	return PartOutcome{}
}

// FindDuplicates returns an outcome for each part of the group b.Parts[from:to]: that of FindKey, if the machine knows the
// part by the group's request id.
func (m *Machine) FindDuplicates(b *entry.Batch, from, to int) []PartOutcome {
	known := make([]PartOutcome, to-from)
	if m.topics != nil {
		m.markDuplicates(b, from, known)
	}
	return known
}

// markDuplicates is FindDuplicates for a group of len(out) parts. It stops at a part with other records. It returns how
// many parts it has found, and the index of the last one in the group.
func (m *Machine) markDuplicates(b *entry.Batch, from int, out []PartOutcome) (known, last int) {
	group := b.Parts[from:][:len(out)]
	if group[0].Key == (record.Key{}) {
		return 0, 0
	}
	for i := 0; i < len(group) && out[last].Verdict != OtherRecords; i++ {
		if t := m.topics.byName(group[i].Topic); t != nil {
			if o, ok := m.findPart(t, group, i, b.Digest(from+i)); ok {
				out[i] = o
				known++
				last = i
			}
		}
	}
	return known, last
}

// requestIDIn returns the id under which the machine remembers group[i], a part for t. It depends on the topic's id, so a
// request id does not match in another topic, nor in a later topic of the same name. It does not depend on the order of
// the group's topics. The first part for the default topic gets the request id unchanged, as a legacy batch does.
func requestIDIn(t *Topic, group []record.Part, i int) record.Key {
	id := group[0].Key
	n := 0
	for j := range i {
		if group[j].Topic == t.Name {
			n++
		}
	}
	if t.ID != record.DefaultTopicID || n > 0 {
		le := binary.LittleEndian
		le.PutUint64(id[:], le.Uint64(id[:])^mix(mix(0, t.ID), uint64(n)))
	}
	return id
}

// link appends an accepted batch with the given records to t's chain of batches. It sets a.Link but for its
// checksum, and advances t. The records are nil if they were not decoded.
func (s *topics) link(t *Topic, a *commitlog.Applied, records []byte) {
	defer s.reindex(t, t.FloorKey())
	a.Link = commitlog.Link{Topic: t.ID, Offset: uint64(t.Next), Bytes: t.Bytes}
	if t.PositionAfter > s.Split && t.finalGapStart() == t.Next {
		a.Link.Previous = uint64(t.PositionAfter)
	}
	at := record.Position(a.FirstOffset)
	if !t.HasRecords() {
		t.Floor = at // the topic holds no disk space below its first record
	}
	if t.Next < t.Pins.To { // a fill appends below the floor
		t.Floor = at + record.Position(min(t.Pins.To-t.Next, record.Offset(a.Count)))
	}
	t.Next += record.Offset(a.Count)
	t.PositionAfter = at + record.Position(a.Count)
	t.Bytes += uint64(a.Size())
	t.LastWrite = a.Timestamp
	if record.IsLarge(len(records)) && s.Format >= entry.Format5 {
		t.LargestPart = max(t.LargestPart, uint32(len(records)))
	}
	if first, _, err := record.Cut(records); err == nil && s.Format >= entry.FormatTables { // copies and imports lack Part.Due
		due, _ := record.CutDue(first)
		t.LastDue = max(t.LastDue, due)
		if at, _ := due.Split(); at > 0 {
			s.noteScheduled(t, t.Next-record.Offset(a.Count))
		}
	}
}
