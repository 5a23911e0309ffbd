package entry

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The layout of the control entry about a cursor or a queue. marks.go has the layout of the consumer field.
//
//	change    type 8 | op u8 | progress | topic id u64 | sets u8 | creator u64 | time i64
//	progress  consumer | next u64, and for a queue
//	          | configuration | dead u64 | skipped u64 | open u32 | {offset u64, failures u8, due u32}...
const (
	controlConsumer = 8

	openSize = 8 + 1 + 4
)

// Open is an unfinished record of a queue.
type Open struct {
	Offset   record.Offset
	Failures uint8
	Due      uint32 // as in record.Mark
}

// Progress records how far a cursor or a queue has got. Backups include it.
type Progress struct {
	record.Consumer
	// The records from Next on are open and have no failed attempt. The records below Next are finished, unless they
	// are in Open, or have a row of package jobs.
	Next record.Offset
	// Clean is the topic's clean offset when a cursor was created or rewound. None of its reads has had a lower one (K2).
	// Format 2 lacks it.
	Clean record.Offset
	// Committed is set for a cursor that a Kafka group has used. It needs format 4.
	Committed Committed

	// Only a queue uses the following fields.
	record.QueueConfig
	Dead, Skipped uint64 // records that became dead letters; unfinished records that retention deleted
	Open          []Open // only in format 2; sorted by offset, at most MaxOpen
	// From this offset of the dead letters on, the queue has forgotten no dead job. Format 2 lacks it.
	FirstLetter record.Offset
	// LastTick is the time of the newest periodic job, or at which Cron was set. It needs format 4.
	LastTick record.Millis
	// TickEnd is the offset after the newest periodic job. It is kept only with SkipOverlap, and is 0 until the next tick.
	TickEnd record.Offset
}

// FirstOpen returns the offset of the first unfinished record.
func (p *Progress) FirstOpen() record.Offset {
	if len(p.Open) > 0 {
		return p.Open[0].Offset
	}
	return p.Next
}

// Check returns a *record.InvalidError unless a consumer can have this progress.
func (p *Progress) Check() error {
	if p.Queue {
		if err := p.QueueConfig.Check(); err != nil {
			return err
		}
	}
	if p.Queue && !p.Committed.IsZero() || len(p.Committed.Metadata) > record.MaxCommitMetadata {
		return &record.InvalidError{Field: p.Kind(), Why: "it cannot have this commit of a group"}
	}
	for i, o := range p.Open {
		isInOrder := o.Offset < p.Next && (i == 0 || o.Offset > p.Open[i-1].Offset)
		if i >= int(p.MaxOpen) || !isInOrder || o.Failures == 255 {
			return &record.InvalidError{Field: "queue", Why: "its open records are too many or out of order"}
		}
	}
	return p.Consumer.Check()
}

// MaxSize returns the encoded size of p with MaxOpen open records.
func (p *Progress) MaxSize() int {
	size := 3 + len(p.Topic) + len(p.Name) + 8
	if p.Queue {
		size += queueConfigSize + 8 + 8 + 4 + int(p.MaxOpen)*openSize
	}
	return size
}

// Append appends p in the encoding that entries, checkpoints and backups use.
func (p *Progress) Append(b []byte) []byte {
	b = AppendU64(appendConsumer(b, p.Consumer), uint64(p.Next))
	if !p.Queue {
		return b
	}
	le := binary.LittleEndian
	b = AppendU64(appendQueueConfig(b, p.QueueConfig), p.Dead, p.Skipped)
	b = le.AppendUint32(b, uint32(len(p.Open)))
	for _, o := range p.Open {
		b = le.AppendUint32(append(AppendU64(b, uint64(o.Offset)), o.Failures), o.Due)
	}
	return b
}

// Progress returns what Progress.Append wrote. The caller checks it.
func (f *Fields) Progress() Progress {
	p := Progress{Consumer: f.consumer(), Next: record.Offset(f.U64())}
	if !p.Queue {
		return p
	}
	p.QueueConfig = f.queueConfig()
	p.Dead = f.U64()
	p.Skipped = f.U64()
	// The count is not trusted. Without the test of Short, a few bytes could allocate gigabytes.
	for n := f.U32(); n > 0 && !f.Short; n-- {
		p.Open = append(p.Open, Open{record.Offset(f.U64()), f.U8(), f.U32()})
	}
	return p
}

// ConsumerOp is the kind of a ConsumerChange.
type ConsumerOp uint8

// The changes of a cursor or a queue.
const (
	Ensure    ConsumerOp = iota + 1 // creates the consumer with the Progress; acts like Configure if it exists
	Configure                       // changes the settings that Fields names
	Rewind                          // puts the consumer at Next, in a new epoch, or creates it there
	TakeOver                        // gives a cursor a new epoch, for an exclusive stream
	Remove
	Restore     // gives a queue FirstLetter, and the jobs of Pages
	NoteDeleted // adds a queue to the deleted ones of its topic, for an import; it needs format 6
)

var consumerOps = [...]string{
	Ensure: "create", Configure: "set", Rewind: "rewind", TakeOver: "take over", Remove: "delete", Restore: "restore jobs of",
	NoteDeleted: "note the deletion of",
}

// ConsumerChange creates, changes or deletes a cursor or a queue. Its Progress must be valid even if the Op uses only
// the names of the topic and the consumer.
type ConsumerChange struct {
	Op ConsumerOp
	Progress
	TopicID uint64 // the id that the topic must have; 0: any
	Fields  record.QueueFields
	Creator uint64      // as in Batch
	Time    int64       // the leader's clock, unix ns
	Pages   []jobs.Page // Restore: at most one, below Next

	// IsWhole makes the change cover all partitions that the topic has when it is applied, or else none. It needs format 4.
	IsWhole bool
	// Starts replaces Next and Clean for the partitions from 1 on. Any further partition is new, so it starts at 0.
	Starts []PartitionStart
	// MustExist keeps a whole Ensure from bringing back a consumer that no partition has any more.
	MustExist bool
	// IsByReader says that the caller may neither produce to the queue's topic nor manage it. It needs format 6.
	IsByReader bool
}

// PartitionStart is where a new or rewound consumer begins in one partition.
type PartitionStart struct{ Next, Clean record.Offset }

func (s *PartitionStart) fields(c *row.Codec) {
	row.Int(c, 1, &s.Next)
	row.Int(c, 2, &s.Clean)
}

// InRow returns what a whole change does to one row of its topic.
func (c *ConsumerChange) InRow(name string) *ConsumerChange {
	part := &ConsumerChange{Op: c.Op, Progress: c.Progress, Fields: c.Fields, Creator: c.Creator, Time: c.Time, IsByReader: c.IsByReader}
	if name == c.Topic {
		return part
	}
	var start PartitionStart
	if _, partition, _ := record.SplitPartition(name); partition <= len(c.Starts) {
		start = c.Starts[partition-1]
	}
	part.Topic = name
	part.Next = start.Next
	part.Clean = start.Clean
	return part
}

// hasValidScope reports whether the fields for partitions fit the rest of the change.
func (c *ConsumerChange) hasValidScope() bool {
	if !c.IsWhole {
		return len(c.Starts) == 0 && !c.MustExist
	}
	if c.Queue && slices.ContainsFunc(c.Starts, func(s PartitionStart) bool { return s.Clean != 0 }) {
		return false
	}
	return record.BaseTopic(c.Topic) == c.Topic && c.Op < Restore
}

func (c *ConsumerChange) String() string {
	if len(c.Starts) > 0 {
		return fmt.Sprintf("%s %s in %d partitions", consumerOps[c.Op], c.Consumer, len(c.Starts)+1)
	}
	if len(c.Pages) > 0 && len(c.Pages[0].Settled) > 0 {
		return fmt.Sprintf("%s %s: %d rows of settled letters", consumerOps[c.Op], c.Consumer, len(c.Pages[0].Settled))
	}
	if len(c.Pages) > 0 {
		return fmt.Sprintf("%s %s: %d rows for the offsets [%d, %d)", consumerOps[c.Op], c.Consumer, len(c.Pages[0].Rows), c.Pages[0].From, c.Pages[0].To)
	}
	if c.Op == Ensure || c.Op == Rewind {
		return fmt.Sprintf("%s %s at offset %d", consumerOps[c.Op], c.Consumer, c.FirstOpen())
	}
	return fmt.Sprintf("%s %s", consumerOps[c.Op], c.Consumer)
}

// Check returns a *record.InvalidError unless nodes can apply the change.
func (c *ConsumerChange) Check() error {
	isForOtherKind := c.needsJobs()
	if c.Queue {
		isForOtherKind = c.Op == TakeOver || c.Clean != 0
	}
	// The layout of format 3 lacks Open, so these records would count as finished.
	losesOpen := c.NeedsTables() && len(c.Open) > 0
	if isForOtherKind || losesOpen || !c.hasValidScope() {
		return &record.InvalidError{Field: c.Kind(), Why: "it has no such change"}
	}
	for i, p := range c.Pages {
		if i > 0 || p.To > c.Next || p.Check() != nil {
			return &record.InvalidError{Field: "queue", Why: "its jobs are malformed"}
		}
	}
	return c.Progress.Check()
}

// ChangeConsumer returns the control entry of a change that Check accepts.
func ChangeConsumer(c ConsumerChange) []byte {
	if c.NeedsTables() {
		return row.Append([]byte{kindControl, controlConsumerRow}, &c, (*ConsumerChange).fields)
	}
	b := AppendU64(c.Append([]byte{kindControl, controlConsumer, byte(c.Op)}), c.TopicID)
	return AppendU64(append(b, byte(c.Fields)), c.Creator, uint64(c.Time))
}

// decodeConsumer decodes the body of an entry from ChangeConsumer.
func decodeConsumer(body []byte) (Control, error) {
	f := Fields{Rest: body}
	c := &ConsumerChange{Op: ConsumerOp(f.U8()), Progress: f.Progress(), TopicID: f.U64(), Fields: record.QueueFields(f.U8()), Creator: f.U64(), Time: int64(f.U64())}
	fitsLayout := c.Op != 0 && f.IsDone() && !c.NeedsTables()
	switch {
	case c.Op > Remove:
		return Control{}, &unknownKindError{fmt.Sprintf("change %d of a cursor or a queue", c.Op)}
	case !fitsLayout || c.Check() != nil:
		return Control{}, fmt.Errorf("%w: change of a cursor or a queue", ErrMalformed)
	}
	return Control{Consumer: c}, nil
}
