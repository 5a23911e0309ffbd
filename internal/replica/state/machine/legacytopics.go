package machine

import (
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// In format 2, the topics follow the head:
//
//	max u32 | per minute u32 | no create u8
//	| split u64 | split bytes u64 | next id u64 | changes u64 | minute i64 | created u64
//	| topics u64  | topic...   (by id)
//	| deleted u64 | {name length u8, name, time i64}...   (oldest first)
//	| consumers u64 | {progress as in entries, epoch u64, creator u64, term u64, leased until i64}...   (sorted)
//	topic: name length u8 | name | id u64 | next u64 | end u64 | floor u64 | bytes u64
//	       | last write i64 | configuration | creator u64

// stateSize returns how many bytes the topic with that name takes in the state.
func stateSize(name string) int { return 1 + len(name) + 7*8 + entry.TopicConfigSize }

// encode appends the table to b.
func (s *topics) encode(b []byte) []byte {
	b = entry.AppendU64(s.Limits.Append(b), uint64(s.Split), s.SplitBytes, s.NextID, s.Changes, uint64(s.minute), s.created, uint64(s.byID.Len()))
	for t := range s.byID.All {
		b = entry.AppendU64(entry.AppendName(b, t.Name),
			t.ID, uint64(t.Next), uint64(t.PositionAfter), uint64(t.Floor), t.Bytes, uint64(t.LastWrite))
		b = entry.AppendU64(entry.AppendTopicConfig(b, t.Config), t.Creator)
	}
	b = entry.AppendU64(b, uint64(len(s.deleted)))
	for _, d := range s.deleted {
		b = entry.AppendU64(entry.AppendName(b, d.name), uint64(d.time))
	}
	b = entry.AppendU64(b, uint64(s.consumers.Len()))
	for c := range s.consumers.All {
		b = entry.AppendU64(c.Append(b), c.Epoch, c.Creator, c.Term, uint64(c.LeasedUntil))
	}
	return s.encodeLinks(b)
}

// decodeTopics reads the table of topics. It takes the log's next position, to validate the table.
func decodeTopics(f *entry.Fields, next record.Position) (*topics, error) {
	s := newTopics()
	s.Summary = Summary{Format: entry.FormatTopics, Limits: f.Limits(), Split: record.Position(f.U64()), SplitBytes: f.U64(), NextID: f.U64(), Changes: f.U64()}
	s.minute = int64(f.U64())
	s.created = f.U64()
	var last uint64
	for range f.U64() {
		t := Topic{
			Name: f.Name(), ID: f.U64(), Next: record.Offset(f.U64()), PositionAfter: record.Position(f.U64()), Floor: record.Position(f.U64()),
			Bytes: f.U64(), LastWrite: int64(f.U64()), Config: f.TopicConfig(), Creator: f.U64(),
		}
		if f.Short || t.ID <= last {
			return nil, fmt.Errorf("topic %q", t.Name)
		}
		if err := s.restoreTopic(s.byID.Insert(t), next); err != nil {
			return nil, fmt.Errorf("topic %q", t.Name)
		}
		last = t.ID
	}
	deleted := f.U64()
	if s.ids[record.DefaultTopic] != record.DefaultTopicID || deleted > maxDeleted || s.Split > next {
		return nil, errors.New("topics")
	}
	for range deleted {
		s.deleted = append(s.deleted, deletion{f.Name(), int64(f.U64())})
	}
	if err := s.decodeConsumers(f); err != nil {
		return nil, err
	}
	return s, s.decodeLinks(f)
}

// decodeConsumers reads the cursors and queues of the topics in s.
func (s *topics) decodeConsumers(f *entry.Fields) error {
	var last record.Consumer
	for range f.U64() {
		c := Consumer{Progress: f.Progress(), Epoch: f.U64(), Creator: f.U64(), Term: f.U64(), LeasedUntil: int64(f.U64())}
		if f.Short || c.Compare(last) <= 0 {
			return errors.New(c.String())
		}
		if err := s.restoreConsumer(s.consumers.Insert(c)); err != nil {
			return errors.New(c.String())
		}
		last = c.Consumer
	}
	return nil
}

// emptyTopicsBelow returns the ids of the topics without records whose floors are below the floor of their age. Such a
// floor has no effect, but format 2 raises it, and its fingerprint covers it.
func (s *topics) emptyTopicsBelow(byAge map[time.Duration]record.Position) (ids []uint64) {
	for t := range s.byID.All {
		if !t.HasRecords() && t.Floor < byAge[t.Config.RetainAge] {
			ids = append(ids, t.ID)
		}
	}
	return ids
}
