package machine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Salvage takes a stopped node's machine past lost entries. Later verdicts may depend on those, so it judges no part: the caller
// passes what the offset index has recorded. No running node uses it. The result is only the first state of a new cluster.
type Salvage struct {
	// HasLostChanges is set once an entry is lost that may have been a control entry.
	HasLostChanges bool
	// Recreated are the queues whose creation is lost. They have the default settings, and are paused.
	Recreated []record.Consumer
	// Aborted is set by Finish.
	Aborted []AbortedRecords

	m       *Machine
	limits  entry.Limits
	names   map[uint64]string
	unnamed map[uint64]bool
	nextID  uint64 // above every topic id that the original machine can have given out

	retired    map[retiredEpoch]bool
	lacksEpoch map[record.Consumer]bool // an entry has given them a new one, which no mark has shown yet

	transactions salvagedTransactions
}

// NewSalvage continues with m. limits apply if it has to switch the format. names has the topics' names by id, and gets those
// that entries reveal. So a second pass with the same map knows a topic from its first record on, even if that entry is lost.
func NewSalvage(m *Machine, limits entry.Limits, names map[uint64]string) *Salvage {
	return &Salvage{
		m: m, limits: limits, names: names,
		unnamed: map[uint64]bool{}, retired: map[retiredEpoch]bool{}, lacksEpoch: map[record.Consumer]bool{},
	}
}

// Upgrade switches to format 3.
func (s *Salvage) Upgrade() {
	if s.m.Format() < entry.FormatTables {
		s.m.setLimits(entry.FormatTables, s.limits, new(Result))
	}
}

// needFormat switches to a format that an entry needs, since the entry of the switch may be lost.
func (s *Salvage) needFormat(format int) {
	if s.m.Format() >= format {
		return
	}
	if format == entry.Format5 {
		// The lost switch may have been a migration, which deletes no key.
		format = entry.Format6
	}
	s.Upgrade()
	s.m.setLimits(format, s.m.topics.Limits, new(Result))
}

func (s *Salvage) begin(index, term uint64) {
	m := s.m
	m.Applied = index
	m.term = max(m.term, term)
	m.Hash = mix(m.Hash, index)
	m.rowsChanged = 0
	m.written = entryKeys{}
}

// Lost passes a lost entry, of which the offset index has the given batches. records has theirs, or nil where they are corrupt.
func (s *Salvage) Lost(index, term uint64, accepted []commitlog.Applied, records [][]byte) error {
	s.begin(index, term)
	s.m.producers = newProducers(maxProducers) // their sequences have a gap
	s.transactions.lastLost = index
	if len(accepted) == 0 {
		// An entry without records may have been any change, such as the creation of a topic, which takes an id.
		s.HasLostChanges = true
		s.useProvisionalIDs()
		s.nextID++
		if s.m.Format() >= entry.FormatExtended {
			s.nextID += record.MaxPartitions // each partition takes one
		}
	}
	for i := range accepted {
		t, err := s.append(&accepted[i], &record.Part{Count: accepted[i].Count, Records: records[i]}, record.Transaction{})
		if err != nil {
			return err
		}
		s.noteLostPart(t, &accepted[i])
	}
	return nil
}

// Apply passes an intact command, of which the offset index has the given batches.
func (s *Salvage) Apply(index, term uint64, data []byte, accepted []commitlog.Applied) error {
	s.begin(index, term)
	if entry.IsControl(data) {
		return s.applyControl(data)
	}
	var failed error
	err := entry.Batches(data, func(b *entry.Batch) {
		if b.NeedsTables() || !b.Legacy && !s.m.HasTopics() {
			s.Upgrade()
		}
		s.needFormat(b.NeededFormat())
		s.applyCommit(b.Offsets)
		if failed == nil {
			accepted, failed = s.applyCall(b, accepted)
		}
		for _, mark := range b.Marks {
			s.applyMark(mark, mark.Action == record.Lease, 0) // only a leader writes a lease
		}
		for from, group := range record.Groups(b.Parts) {
			for i := from; i < from+len(group) && failed == nil; i++ {
				accepted, failed = s.applyPart(b, from, i, accepted)
			}
		}
		if failed == nil {
			accepted, failed = s.applyEchoes(b, accepted)
		}
	})
	if err == nil && len(accepted) > 0 {
		err = fmt.Errorf("the offset index has position %d in it, but the entry has no such batch", accepted[0].FirstOffset)
	}
	return cmp.Or(failed, err)
}

// applyPart carries out those pieces of part i that lead accepted, and returns the rest of that. The part's group begins at from.
func (s *Salvage) applyPart(b *entry.Batch, from, i int, accepted []commitlog.Applied) ([]commitlog.Applied, error) {
	position := s.m.Next
	var offsets []record.Offset
	for at, piece := range b.Parts[i].Pieces {
		if len(accepted) == 0 || accepted[0].Pos != b.PartPos[i]+at {
			// A part that has lost pieces keeps no request id, so that a retry appends its records.
			return accepted, nil
		}
		if err := s.applyPiece(b, from, i, &piece, &accepted[0]); err != nil {
			return nil, err
		}
		offsets = append(offsets, record.Offset(accepted[0].Link.Offset))
		accepted = accepted[1:]
	}
	if b.Parts[i].IsSpread() {
		s.m.rememberSpread(b, from, i, position, offsets)
	}
	return accepted, nil
}

// applyPiece carries out p, an accepted piece of part i.
func (s *Salvage) applyPiece(b *entry.Batch, from, i int, p *record.Part, a *commitlog.Applied) error {
	m := s.m
	s.names[a.Link.Topic] = p.Topic
	t, err := s.append(a, p, b.Transaction(from))
	if t == nil {
		return err
	}
	first := t.Next - record.Offset(p.Count)
	if !b.Copied && !b.IsHole() && !p.IsExempt {
		s.inferAppendOnly(t, p.HasWriter, first)
	}
	if b.Parts[from].Key != (record.Key{}) && !b.Parts[i].IsSpread() {
		id := requestIDIn(t, b.Parts[from:], i-from)
		if _, isKnown := m.FindKey(id, 0); !isKnown { // a lost tick may have let it expire
			m.rememberID(id, first, b, i)
		}
	}
	if p.Due != 0 {
		m.schedule(p, first, new(Result))
	}
	switch l, link := m.topics.linkTo(b.Producer); {
	case b.Copied && l.State == entry.Follow:
		m.copyDone(link, b, new(Result))
	case !b.Copied && p.Done != nil:
		s.applyDone(*p.Done, b.Timestamp, first)
	}
	return nil
}

// append gives a part the position and offset that the index has. name is its transaction, if it has one. It
// returns the topic, or nil for an outcome and until topics are enabled.
func (s *Salvage) append(a *commitlog.Applied, p *record.Part, name record.Transaction) (*Topic, error) {
	m := s.m
	if a.FirstOffset != uint64(m.Next) {
		// Going on would give all later records other positions than they were acknowledged with.
		return nil, fmt.Errorf("the offset index has position %d where %d must come next", a.FirstOffset, m.Next)
	}
	if a.Link.Topic == 0 {
		m.Next += record.Position(a.Count)
		m.Bytes += uint64(a.Len)
		return nil, nil
	}
	if !m.HasTopics() {
		s.Upgrade()
	}
	if a.Link.Topic == record.OutcomesTopicID {
		s.applyOutcome(a, p.Records)
		m.Bytes += uint64(a.Len)
		return nil, nil
	}
	if record.IsLarge(int(a.Len)) || a.Decoded != 0 {
		s.needFormat(entry.Format5)
	}
	t := s.topicWithID(a.Link.Topic)
	if a.Link.Offset < uint64(t.Next) {
		return nil, fmt.Errorf("the offset index has offset %d of topic %q, where %d must come next", a.Link.Offset, t.Name, t.Next)
	}
	m.startAt(t, record.Offset(a.Link.Offset))
	t = m.topics.byID.Edit(t.ID)
	s.notePart(t, p, name)
	isCompacted := a.Len == 0 && !t.canSkip(a.Count) && !t.Transactions.IsUsed
	if isCompacted || p.If != nil || record.TombstoneEnd(p.Records) > 0 {
		s.needKeys(t.ID, record.KeysHistory)
	}
	t = m.topics.byID.Edit(t.ID)
	m.noteKeys(t, p)
	m.topics.link(t, new(*a), p.Records)
	t.Bytes = a.Link.Bytes + uint64(a.Size())
	if record.IsLarge(int(a.Len)) { // p lacks a record that is corrupt in the log, but a pack may still have it
		t.LargestPart = max(t.LargestPart, a.Len)
	}
	m.Next += record.Position(a.Count)
	m.Bytes += uint64(a.Len)
	return t, nil
}

func (s *Salvage) applyControl(data []byte) error {
	m := s.m
	c, err := entry.DecodeControl(data)
	if err != nil {
		return err
	}
	if c.NeedsTables() || needsTopics(&c) && !m.HasTopics() {
		s.Upgrade()
	}
	s.needFormat(c.NeededFormat())
	s.waiveStamps(&c)
	s.useProvisionalIDs()
	switch {
	case c.Cluster != "":
		m.Cluster = c.Cluster
	case s.HasLostChanges && (c.Floors != nil || c.Lowest != 0):
		// A floor applies to every topic with its age, and a lost entry may have raised the age of any.
	case c.Topic != nil:
		s.changeTopic(c.Topic)
	case c.Consumer != nil:
		s.changeConsumer(c.Consumer)
	case c.Group != nil:
		s.changeGroup(c.Group)
	case c.GroupDeletion != nil:
		s.deleteGroup(c.GroupDeletion)
	case c.Erase != nil:
		s.erase(c.Erase)
	case c.Swap != nil:
		s.swap(c.Swap)
	default:
		_, err = m.applyControl(data, new(Result))
	}
	return err
}

// erase cuts the ranges at the topic's end. The machine would otherwise refuse them all, if the newest records are lost.
func (s *Salvage) erase(e *manifest.Erase) {
	t, _ := s.m.TopicByID(e.Topic)
	for i := range e.Ranges {
		e.Ranges[i].To = min(e.Ranges[i].To, t.Next)
	}
	e.Ranges = slices.DeleteFunc(e.Ranges, func(r manifest.Range) bool { return r.From >= r.To })
	s.m.erase(e, new(Result))
}

// swap ignores a swap that builds on a lost one. The caller then finds that files are missing, and reads their successors.
func (s *Salvage) swap(swap *manifest.Swap) {
	if packs := &s.m.topics.packs; swap.Purged > packs.Requested {
		packs.RequestPurge(swap.Purged, packs.Packed)
	}
	for _, c := range swap.Compacted {
		s.needKeys(c.Topic, c.Mode)
	}
	s.m.swap(swap)
}

// Finish ends the log at an entry, in format 3 or later. It returns the made-up names of the topics whose own are lost.
func (s *Salvage) Finish(index, term uint64) (unnamed []string) {
	s.begin(index, term)
	s.Upgrade()
	s.replaceProvisionalIDs()
	s.forgetChecks()
	s.finishTransactions()
	s.m.kafkaProducers = newKafkaProducers() // a salvage follows no sequences, so each row would refuse its producer's next batch
	for t := range s.m.Topics() {
		if s.unnamed[t.ID] {
			unnamed = append(unnamed, t.Name)
		}
	}
	return unnamed
}

// SetRuns replaces the manifest's runs by ones that hold all retained records. The other files up to last become obsolete.
func (s *Salvage) SetRuns(runs manifest.Runs, last manifest.Number) {
	packs := &s.m.topics.packs
	packs.Runs = runs
	packs.Packed = s.m.Next
	packs.Last = last
}
