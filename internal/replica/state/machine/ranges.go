package machine

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file keeps the ranges of open and aborted records. Readers share them, so they are immutable sets and no tables. Each
// partition has its open ones, and the manifest has the aborted ones, since a purge forgets those together with the old files.

// MaxTransactionRanges bounds the open and aborted ranges together. It decides verdicts, so it is part of the format.
const MaxTransactionRanges = 4_000_000

// After a transaction, the readers that it has held get as long as it was open to catch up, within these bounds.
const (
	MinCatchUp = 5 * time.Minute
	MaxCatchUp = 24 * time.Hour
)

// PartitionTransactions is what transactions have done in one partition.
type PartitionTransactions struct {
	// IsUsed is set by the first enrolment, and stays. The partition may have holes from then on.
	IsUsed bool
	// DecidedAt is the position after the last outcome that has ended open records here. A node that has reached it shows them.
	DecidedAt record.Position
	// CatchUpUntil is the time, in unix ns, until which retention waits for the readers that ended transactions have held (T8).
	// It is 0 before format 6.
	CatchUpUntil int64
	Open         manifest.OpenRanges // a checkpoint has them in a section of their own
}

func (p *PartitionTransactions) fields(c *row.Codec) {
	c.Bool(1, &p.IsUsed)
	row.Int(c, 2, &p.DecidedAt)
	row.Int(c, 3, &p.CatchUpUntil)
}

// StablePosition returns the position of the partition's first open record, or math.MaxUint64. No floor passes it (T6).
func (t *Topic) StablePosition() record.Position {
	if first, ok := t.Transactions.Open.First(); ok {
		return first.Position
	}
	return math.MaxUint64
}

// hasTransactions reports whether aborts may have left holes in t, which may be nil.
func (t *Topic) hasTransactions() bool { return t != nil && t.Transactions.IsUsed }

// HasOpenRecords reports whether readers of the partition wait for a transaction.
func (t *Topic) HasOpenRecords() bool { return t.Transactions.Open != manifest.OpenRanges{} }

// SeenPosition returns the position that a node must have reached to show all that t shows. A client's session needs that
// instead of PositionAfter, or a slower node could hide the records of a commit again (T5).
func (t *Topic) SeenPosition() record.Position { return max(t.PositionAfter, t.Transactions.DecidedAt) }

// ranges has what follows from the two sets of ranges.
type ranges struct {
	quota quota
	// firstOpen has, for each transaction with open records, the first offset of those in each partition, by id.
	firstOpen map[record.Transaction]map[uint64]record.Offset

	openRows            int
	openSum, abortedSum uint64 // of the hashes of the rows, as in a table
}

// openRow is an open range as a checkpoint has it.
type openRow struct {
	manifest.OpenRange
	topic uint64
}

func (r *openRow) fields(c *row.Codec) {
	row.Int(c, 1, &r.topic)
	row.Int(c, 2, &r.From)
	row.Int(c, 3, &r.To)
	row.Int(c, 4, &r.Position)
	row.Message(c, 5, &r.Transaction, entry.TransactionFields)
	row.Int(c, 6, &r.Owner)
	row.Int(c, 7, &r.Bytes)
	row.Int(c, 8, &r.BytesAfter)
}

func abortedFields(r *manifest.AbortedRange, c *row.Codec) {
	row.Int(c, 1, &r.Topic)
	row.Int(c, 2, &r.From)
	row.Int(c, 3, &r.To)
	row.Int(c, 4, &r.Index)
	row.Int(c, 5, &r.Owner)
	row.Int(c, 6, &r.Bytes)
	row.Int(c, 7, &r.BytesAfter)
}

func hashRow[R any](r *R, fields func(*R, *row.Codec)) uint64 {
	return xxhash.Sum64(row.Append(make([]byte, 0, 80), r, fields))
}

// countOpen notes a range that is added to a partition, or with the sign -1 removed.
func (x *ranges) countOpen(topic uint64, r manifest.OpenRange, sign int) {
	x.quota.charge(r.Owner, sign)
	x.openRows += sign
	x.openSum += uint64(sign) * hashRow(&openRow{r, topic}, (*openRow).fields)
}

func (x *ranges) countAborted(r manifest.AbortedRange, sign int) {
	x.quota.charge(r.Owner, sign)
	x.abortedSum += uint64(sign) * hashRow(&r, abortedFields)
}

// continuedRange returns the range that the next records of a transaction in t would extend, if any.
func (t *Topic) continuedRange(name record.Transaction) (manifest.OpenRange, bool) {
	last, ok := t.Transactions.Open.Last()
	return last, ok && last.Transaction == name && last.To == t.Next
}

// openRecords precedes the append of a transaction's part to t, which is a row from Edit.
func (m *Machine) openRecords(t *Topic, name record.Transaction, p *record.Part, owner uint64) {
	r, isContinued := t.continuedRange(name)
	if isContinued {
		m.topics.transactions.ranges.countOpen(t.ID, r, -1)
	} else {
		r = manifest.OpenRange{Range: manifest.Range{From: t.Next}, Transaction: name, Position: m.Next, Owner: owner}
	}
	r.To = t.Next + record.Offset(p.Count)
	if m.topics.Format >= entry.Format6 {
		size := uint64(p.RecordBytes())
		r.Bytes += size
		r.BytesAfter = t.Bytes + size
	}
	m.topics.addOpen(t, r)
}

// addOpen adds a range after all others of t, or replaces the last.
func (s *topics) addOpen(t *Topic, r manifest.OpenRange) {
	x := &s.transactions.ranges
	t.Transactions.Open = t.Transactions.Open.Change(nil, r)
	x.countOpen(t.ID, r, 1)
	if x.firstOpen[r.Transaction] == nil {
		x.firstOpen[r.Transaction] = make(map[uint64]record.Offset)
	}
	if _, isKnown := x.firstOpen[r.Transaction][t.ID]; !isKnown {
		x.firstOpen[r.Transaction][t.ID] = r.From
	}
}

// partitionsOf returns the sorted ids of the partitions in which a transaction has open records.
func (x *ranges) partitionsOf(name record.Transaction) []uint64 {
	return slices.Sorted(maps.Keys(x.firstOpen[name]))
}

// decideRanges ends a transaction's open records in t, which is a row from Edit.
func (m *Machine) decideRanges(t *Topic, name record.Transaction, isCommit bool) {
	s := m.topics
	x := &s.transactions.ranges
	var ended []manifest.OpenRange
	var aborted []manifest.AbortedRange
	for r := range t.Transactions.Open.From(x.firstOpen[name][t.ID]) {
		if r.Transaction != name {
			continue
		}
		ended = append(ended, r)
		x.countOpen(t.ID, r, -1)
		if !isCommit {
			aborted = append(aborted, manifest.AbortedRange{
				Range: r.Range, Topic: t.ID, Index: m.Applied, Owner: r.Owner, Bytes: r.Bytes, BytesAfter: r.BytesAfter,
			})
		}
	}
	t.Transactions.Open = t.Transactions.Open.Change(ended)
	s.addAborted(aborted...)
	delete(x.firstOpen[name], t.ID)
	if len(x.firstOpen[name]) == 0 {
		delete(x.firstOpen, name)
	}
}

// allowCatchUp follows the end of a transaction's records in t, which is a row from Edit. now is the time of the outcome.
func (s *topics) allowCatchUp(t *Topic, name record.Transaction, now int64) {
	if s.Format < entry.Format6 {
		return
	}
	var wasOpen time.Duration // unknown in a copy, and after a restore
	if x := s.transactions.ids.ofProducer(name.ProducerID); x != nil && x.Transaction() == name {
		wasOpen = time.Duration(now - x.OpenTime)
	}
	until := max(t.Transactions.CatchUpUntil, now+int64(max(wasOpen, MinCatchUp)))
	t.Transactions.CatchUpUntil = min(until, now+int64(MaxCatchUp))
}

func (s *topics) addAborted(added ...manifest.AbortedRange) {
	if len(added) == 0 { // each change of the set gives readers a new view
		return
	}
	s.packs.Aborted = s.packs.Aborted.Change(nil, added...)
	for _, r := range added {
		s.transactions.ranges.countAborted(r, 1)
	}
}

// abortAllIn aborts the open records of a partition that is about to lose all its records.
func (m *Machine) abortAllIn(id uint64) {
	for m.topics.byID.Get(id).HasOpenRecords() {
		t := m.topics.byID.Edit(id)
		first, _ := t.Transactions.Open.First()
		m.decideRanges(t, first.Transaction, false)
	}
}

// forgetPurged drops the aborted ranges that no file has any more. Later ones stay, since the files may still hold them.
func (s *topics) forgetPurged() {
	var purged []manifest.AbortedRange
	for r := range s.packs.Aborted.All {
		if r.Index <= s.packs.Purged {
			purged = append(purged, r)
			s.transactions.ranges.countAborted(r, -1)
		}
	}
	if len(purged) > 0 {
		s.packs.Aborted = s.packs.Aborted.Change(purged)
	}
}

// TransactionsWithRecords returns the transactions that have open records, oldest first.
func (m *Machine) TransactionsWithRecords() []record.Transaction {
	if m.topics == nil {
		return nil
	}
	return slices.SortedFunc(maps.Keys(m.topics.transactions.ranges.firstOpen), func(a, b record.Transaction) int {
		return cmp.Or(cmp.Compare(a.Opened, b.Opened), cmp.Compare(a.ProducerID, b.ProducerID))
	})
}

// OrphanedTransactions returns the transactions whose open records nobody can commit any more: they have no id, and lie outside
// of copies. A promotion and a restore leave such records.
func (m *Machine) OrphanedTransactions() []record.Transaction {
	return slices.DeleteFunc(m.TransactionsWithRecords(), func(name record.Transaction) bool {
		x := m.topics.transactions.ids.ofProducer(name.ProducerID)
		return x != nil && x.Transaction() == name || len(m.topics.ownPartitionsOf(name)) == 0
	})
}

// ownPartitionsOf is partitionsOf without copies, for which only their source decides.
func (s *topics) ownPartitionsOf(name record.Transaction) []uint64 {
	return slices.DeleteFunc(s.transactions.ranges.partitionsOf(name), func(id uint64) bool { return s.byID.Get(id).IsCopy() })
}

// FirstOpenOffsets returns the first offset of a transaction's open records in each partition that has any, by the partition's id.
func (m *Machine) FirstOpenOffsets(name record.Transaction) map[uint64]record.Offset {
	return maps.Clone(m.topics.transactions.ranges.firstOpen[name])
}

// openSection shows the open ranges of all partitions as a table.
type openSection struct{ s *topics }

func (x openSection) Len() int { return x.s.transactions.ranges.openRows }

func (x openSection) Sum() uint64 { return x.s.transactions.ranges.openSum }

func (x openSection) Snapshot() table.Rows {
	sets := make(map[uint64]manifest.OpenRanges)
	for _, partitions := range x.s.transactions.ranges.firstOpen {
		for id := range partitions {
			sets[id] = x.s.byID.Get(id).Transactions.Open
		}
	}
	return func(each func([]byte) error) error {
		var b []byte
		for _, id := range slices.Sorted(maps.Keys(sets)) {
			for r := range sets[id].From(0) {
				b = row.Append(b[:0], &openRow{r, id}, (*openRow).fields)
				if err := each(b); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

func (x openSection) load(b []byte) error {
	var r openRow
	if err := row.Read(b, &r, (*openRow).fields); err != nil {
		return err
	}
	t := x.s.byID.Get(r.topic)
	if t == nil || !t.Transactions.IsUsed {
		return errors.New("open records in a partition without transactions")
	}
	if last, _ := t.Transactions.Open.Last(); r.From < last.To || r.From >= r.To || r.To > t.Next {
		return errors.New("open records out of order")
	}
	x.s.addOpen(t, r.OpenRange)
	return nil
}

// abortedSection shows the manifest's aborted ranges as a table.
type abortedSection struct{ s *topics }

func (x abortedSection) Len() int { return x.s.packs.Aborted.Len() }

func (x abortedSection) Sum() uint64 { return x.s.transactions.ranges.abortedSum }

func (x abortedSection) Snapshot() table.Rows {
	aborted := x.s.packs.Aborted
	return func(each func([]byte) error) error {
		var b []byte
		for r := range aborted.All {
			b = row.Append(b[:0], &r, abortedFields)
			if err := each(b); err != nil {
				return err
			}
		}
		return nil
	}
}

func (x abortedSection) load(b []byte) error {
	var r manifest.AbortedRange
	if err := row.Read(b, &r, abortedFields); err != nil {
		return err
	}
	if r.From >= r.To || r.Index == 0 || x.s.packs.Aborted.Overlaps(r.Topic, r.From, r.To) {
		return errors.New("aborted records that overlap others")
	}
	x.s.addAborted(r)
	return nil
}
