package export

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Topic is a topic of an export.
type Topic struct {
	Name        string
	First, Next record.Offset // the export has the records [First, Next)
	Config      record.TopicConfig
	ID          uint64 // an import keeps it, since consumers store it beside their offsets
	// Below Floor, the export has only the records for which one of its queues has a job. 0: the topic pins no records.
	Floor record.Offset
	// With keys: the tombstones below Clean have taken effect, and those from Horizon on are in the export (K2).
	Clean, Horizon record.Offset
	AppendOnlyFrom record.Offset // as in machine.Topic
	KafkaSettings  record.KafkaSettings
	DeletedQueues  record.QueueNames
	AgeRaises      *entry.AgeRaises
	DoubtfulBefore record.Offset // as in machine.PartitionKeys
	RevivedBefore  record.Offset // as in machine.PartitionKeys
	LargestPart    uint32        // no batch of the export is larger; 0: none exceeds 1 MiB
	// EndsWithErasedKey says that the last record is the tombstone of an erased key, which may expire although it is the last.
	EndsWithErasedKey bool
	// HasTransactions says that aborted and open transactions may have left holes.
	HasTransactions bool
	// KeepsNulls says that its null values stay values whatever its settings are. The import of a release without format 6
	// would delete their keys, and so must refuse the file.
	KeepsNulls bool
	// Gaps lie within [First, Next). No batch covers them.
	Gaps record.Gaps
}

// neededFormat returns the format that t needs, or 0 if format 3 will do.
func (t *Topic) neededFormat() int {
	switch {
	case t.KeepsNulls, t.Gaps != nil, t.DeletedQueues != "", t.AgeRaises != nil,
		t.First < t.Floor && !t.Config.KeepUnfinished: // an older import would drop those pinned jobs
		return entry.Format6
	case t.HasTransactions, t.EndsWithErasedKey, t.LargestPart != 0:
		return entry.Format5
	}
	return max(entry.TopicFormat(t.Name, t.Config, t.KafkaSettings), entry.DoubtsFormat(t.Config, t.DoubtfulBefore, t.RevivedBefore))
}

// checkSize returns an error unless t can have a batch of count records with that many bytes.
func (t *Topic) checkSize(size int, count uint32) error {
	limit := entry.MaxBatchBytes
	if count == 1 {
		limit = max(limit, int(t.LargestPart))
	}
	if size < 0 || size > limit { // an int of 32 bits can overflow
		return fmt.Errorf("a batch of %d bytes exceeds the limit of %d", size, limit)
	}
	return nil
}

// checkRecords returns an error unless an import can append e to t.
func (t *Topic) checkRecords(e *Batch) error {
	hasKeys := t.Config.Keys != record.NoKeys
	// Only compaction and transactions leave holes. Any other would hide lost records.
	isHole := len(e.Records) == 0 && e.Count > 0
	if isHole && (hasKeys || t.HasTransactions) && e.FirstOffset >= t.Floor {
		return nil
	}
	if !hasKeys && record.TombstoneEnd(e.Records) > 0 {
		return fmt.Errorf("topic %q has a tombstone, but no keys", t.Name)
	}
	return record.CheckBatch(e.Records, e.Count)
}

// Narrow limits a single topic to the offsets [from, to), or returns an error if the topic lacks some of them. A lower
// bound of 0 keeps First, and an upper bound of math.MaxUint64 keeps Next. With several topics, any other bound is an
// error.
func Narrow(topics []Topic, from, to record.Offset) error {
	if from == 0 && to == math.MaxUint64 {
		return nil
	}
	if len(topics) != 1 {
		return fmt.Errorf("offsets need one topic, but there are %d topics: name one with -topic, or one partition like orders:0", len(topics))
	}
	t := &topics[0]
	first := from
	next := to
	requested := fmt.Sprintf("[%d, %d)", from, to)
	if from == 0 {
		first = t.First
	}
	if to == math.MaxUint64 {
		next = t.Next
		requested = fmt.Sprintf("all from %d on", from)
	}
	if first < t.First || first > next || next > t.Next {
		return fmt.Errorf("%s was asked for, but the log has [%d, %d)", requested, t.First, t.Next)
	}
	t.EndsWithErasedKey = t.EndsWithErasedKey && next == t.Next
	t.First = first
	t.Next = next
	t.Floor = min(t.Floor, next)
	t.Gaps = t.Gaps.Within(first, next)
	if first == next {
		t.LargestPart = 0
	}
	return nil
}

// NewHeader returns the header for topics and their consumers, both sorted. It chooses version 1, which
// every logd reads, if that loses nothing.
func NewHeader(cluster string, topics []Topic, consumers ...Consumer) Header {
	h := Header{Cluster: cluster, MadeAt: time.Now().UnixNano(), Topics: topics, Consumers: fitConsumers(topics, consumers)}
	if len(topics) == 1 && topics[0].fitsVersion1() && h.Consumers == nil {
		h.First = topics[0].First
		h.Topics = nil
	}
	return h
}

func (t *Topic) fitsVersion1() bool {
	return t.Name == record.DefaultTopic && t.Config.NonZero() == 0 && t.Floor == 0 && t.neededFormat() == 0
}

// Contents returns the topics of an export of any version. The argument is the next offset from the export's end
// marker, which only version 1 needs.
func (h Header) Contents(next uint64) []Topic {
	if len(h.Topics) > 0 {
		return h.Topics
	}
	return []Topic{{Name: record.DefaultTopic, First: h.First, Next: record.Offset(next), ID: record.DefaultTopicID}}
}

// Records returns how many records and compacted offsets the topics have together, with those that the consumers pin.
func Records(topics []Topic, consumers ...Consumer) (n uint64) {
	for _, t := range topics {
		n += t.Gaps.Count(max(t.First, t.Floor), t.Next)
		for _, r := range t.pinned(consumers) {
			n += uint64(r.to - r.from)
		}
	}
	return n
}

// Default returns the topic "default" among topics, or an empty one.
func Default(topics []Topic) Topic {
	for _, t := range topics {
		if t.Name == record.DefaultTopic {
			return t
		}
	}
	return Topic{Name: record.DefaultTopic}
}

func (t *Topic) fields(c *row.Codec) {
	c.String(1, &t.Name)
	row.Int(c, 2, &t.ID)
	row.Int(c, 3, &t.First)
	row.Int(c, 4, &t.Next)
	row.Message(c, 5, &t.Config, entry.TopicConfigFields)
	row.Int(c, 6, &t.Floor)
	row.Int(c, 7, &t.Clean)
	row.Int(c, 8, &t.Horizon)
	row.Int(c, 9, &t.AppendOnlyFrom)
	c.String(10, (*string)(&t.KafkaSettings))
	row.Int(c, 11, &t.DoubtfulBefore)
	row.Int(c, 12, &t.LargestPart)
	c.Bool(13, &t.EndsWithErasedKey)
	row.Int(c, 14, &t.RevivedBefore)
	c.Bool(15, &t.HasTransactions)
	c.Bool(16, &t.KeepsNulls)
	row.List(c, 30, &t.Gaps, entry.MaxGaps, entry.GapFields)
	c.String(40, (*string)(&t.DeletedQueues))
	row.Optional(c, 50, &t.AgeRaises, (*entry.AgeRaises).Fields)
}

func appendTopic(b []byte, t Topic, v uint32) []byte {
	if v == versionTopics {
		return appendLegacyTopic(b, t)
	}
	return appendFrame(b, kindTopic, row.Append(nil, &t, (*Topic).fields))
}

// readTopics reads the n topics that follow a header of version v.
func (x *Reader) readTopics(n uint64, v uint32) (topics []Topic, _ error) {
	if n == 0 || n > math.MaxUint32 { // memory grows only with the topics that the file really has
		return nil, x.errorf("%d topics", n)
	}
	read := x.readTopic
	if v == versionTopics {
		read = x.readLegacyTopic
	}
	for range n {
		t, err := read()
		if err != nil {
			return nil, err
		}
		topics = append(topics, t)
	}
	return topics, nil
}

func (x *Reader) readTopic() (t Topic, _ error) {
	b, err := x.takeFrame(kindTopic, "a topic")
	if err != nil {
		return t, err
	}
	if err := row.Read(b, &t, (*Topic).fields); err != nil || t.DeletedQueues.Check() != nil {
		return t, x.errorf("a topic is malformed, or has a property that only a newer logd knows")
	}
	return t, nil
}

// tally checks the batches of an export against its header, for both the writer and the reader.
type tally struct {
	hasTopics bool // from version 2 on
	remaining []pendingTopic
	next      uint64 // the value that the export's end holds: an offset or, with topics, the number of records
	batches   uint64
	records   uint64
}

// Records returns how many records have come so far.
func (c *tally) Records() uint64 { return c.records }

func newTally(h Header) (tally, error) {
	c := tally{hasTopics: len(h.Topics) > 0, next: uint64(h.First)}
	prevName := ""
	for _, t := range h.Contents(math.MaxUint64) {
		hasBadOffsets := max(t.First, t.Floor) > t.Next || c.hasTopics && t.Next > math.MaxInt64
		switch err := record.CheckTopic(t.Name); {
		case err != nil:
			return c, err
		case t.Name <= prevName:
			return c, fmt.Errorf("topic %q follows %q", t.Name, prevName)
		case hasBadOffsets || t.Config.Check() != nil:
			return c, fmt.Errorf("topic %q has the offsets [%d, %d) and the %v", t.Name, t.First, t.Next, t.Config)
		case t.Gaps.Check(min(t.Next, record.MaxGapEnd)) != nil, t.Gaps != nil && t.Gaps[0].From < t.First:
			return c, fmt.Errorf("topic %q has the offsets [%d, %d) and the gaps %v", t.Name, t.First, t.Next, t.Gaps[:min(len(t.Gaps), 5)])
		case t.Clean > 0 && t.Config.Keys == record.NoKeys:
			return c, fmt.Errorf("topic %q has a clean offset, but no keys", t.Name)
		case t.LargestPart > record.MaxLargePart:
			return c, fmt.Errorf("topic %q has batches of up to %d bytes, the limit is %d", t.Name, t.LargestPart, record.MaxLargePart)
		}
		c.remaining = append(c.remaining, newPendingTopic(t, h.Consumers))
		prevName = t.Name
	}
	return c, cmp.Or(checkPartitions(h.Topics), h.checkConsumers())
}

// add counts a batch for the topic with that number, unless it leaves a gap or passes the topic's end.
func (c *tally) add(number uint32, e *Batch, isHole bool) error {
	if uint64(number) >= uint64(len(c.remaining)) {
		return fmt.Errorf("topic number %d, of %d topics", number, len(c.remaining))
	}
	t := &c.remaining[number]
	count := record.Offset(e.Count)
	switch {
	case e.FirstOffset != t.First:
		return fmt.Errorf("offset %d where %d must come next in topic %q", e.FirstOffset, t.First, t.Name)
	case count > t.Next-t.First:
		return fmt.Errorf("%d records at offset %d, but topic %q ends at %d", count, t.First, t.Name, t.Next)
	case count > t.consecutive(count):
		return fmt.Errorf("%d records at offset %d, but the jobs of topic %q pin fewer, or a gap follows", count, t.First, t.Name)
	}
	t.advance(count)
	c.batches++
	if !isHole {
		c.next += uint64(count)
		c.records += uint64(count)
	}
	return nil
}

// checkComplete returns an error if records that the header announces have not come.
func (c *tally) checkComplete() error {
	for _, t := range c.remaining {
		if c.hasTopics && t.First < t.Next {
			return fmt.Errorf("the records [%d, %d) of topic %q are missing", t.First, t.Next, t.Name)
		}
	}
	return nil
}
