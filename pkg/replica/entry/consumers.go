package entry

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/logd-io/logd/pkg/record"
)

// The layout of the control entry about a cursor or a queue. marks.go has the layout of the consumer field.
//
//	change    type 8 | op u8 | progress | topic id u64 | sets u8 | creator u64 | time i64
//	progress  consumer | next u64, and for a queue
//	          | lease i64 | max attempts u8 | max open u32 | flags u8 (1: by key, 2: paused)
//	          | dead u64 | skipped u64 | open u32 | {offset u64, failures u8, due u32}...
const (
	controlConsumer = 8

	openSize = 8 + 1 + 4
)

// The bounds of Settings.
const (
	MinLease = 100 * time.Millisecond
	MaxLease = 12 * time.Hour
	MaxOpen  = 10_000
)

// Settings are the settings of a queue.
type Settings struct {
	Lease         time.Duration
	MaxAttempts   uint8
	MaxOpen       uint32 // only the first MaxOpen open records are handed out; clients call it max_in_flight
	ByKey, Paused bool
}

// DefaultSettings returns the settings of a queue that its first receiver creates.
func DefaultSettings() Settings {
	return Settings{Lease: 30 * time.Second, MaxAttempts: 5, MaxOpen: 500}
}

// SettingsMask has a bit for each of the Settings that a change sets.
type SettingsMask uint8

// The bits of SettingsMask.
const (
	SetsLease SettingsMask = 1 << iota
	SetsMaxAttempts
	SetsMaxOpen
	SetsByKey
	SetsPaused
)

// With returns a copy of s in which the fields that the bit mask selects have the values of the other Settings.
func (s Settings) With(to Settings, sets SettingsMask) Settings {
	if sets&SetsLease != 0 {
		s.Lease = to.Lease
	}
	if sets&SetsMaxAttempts != 0 {
		s.MaxAttempts = to.MaxAttempts
	}
	if sets&SetsMaxOpen != 0 {
		s.MaxOpen = to.MaxOpen
	}
	if sets&SetsByKey != 0 {
		s.ByKey = to.ByKey
	}
	if sets&SetsPaused != 0 {
		s.Paused = to.Paused
	}
	return s
}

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
	// are in Open.
	Next record.Offset

	// Only a queue uses the following fields.
	Settings
	Dead, Skipped uint64 // records that became dead letters; unfinished records that retention deleted
	Open          []Open // sorted by offset, at most MaxOpen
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
	switch {
	case !p.Queue:
	case p.Lease < MinLease || p.Lease > MaxLease:
		return &record.InvalidError{Field: "lease_ms", Why: fmt.Sprintf("a lease lasts from 100ms to 12h, not %s", p.Lease)}
	case p.MaxAttempts == 0:
		return &record.InvalidError{Field: "max_attempts", Why: "a record has 1 to 255 attempts"}
	case p.MaxOpen == 0 || p.MaxOpen > MaxOpen:
		return &record.InvalidError{Field: "max_in_flight", Why: fmt.Sprintf("it is from 1 to %d, not %d", MaxOpen, p.MaxOpen)}
	}
	for i, o := range p.Open {
		if i >= int(p.MaxOpen) || o.Offset >= p.Next || o.Failures == 255 || i > 0 && o.Offset <= p.Open[i-1].Offset {
			return &record.InvalidError{Field: "queue", Why: "its open records are too many or out of order"}
		}
	}
	return p.Consumer.Check()
}

// MaxSize returns the encoded size of p with MaxOpen open records.
func (p *Progress) MaxSize() int {
	size := 3 + len(p.Topic) + len(p.Name) + 8
	if p.Queue {
		size += 8 + 1 + 4 + 1 + 8 + 8 + 4 + int(p.MaxOpen)*openSize
	}
	return size
}

// Append appends p in the encoding that entries, checkpoints and backups use.
func (p *Progress) Append(b []byte) []byte {
	if b = AppendU64(appendConsumer(b, p.Consumer), uint64(p.Next)); !p.Queue {
		return b
	}
	le := binary.LittleEndian
	b = le.AppendUint32(append(AppendU64(b, uint64(p.Lease)), p.MaxAttempts), p.MaxOpen)
	b = AppendU64(append(b, flagIf(p.ByKey, 1)|flagIf(p.Paused, 2)), p.Dead, p.Skipped)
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
	p.Settings = Settings{Lease: time.Duration(f.U64()), MaxAttempts: f.U8(), MaxOpen: f.U32()}
	flags := f.U8()
	p.ByKey, p.Paused, p.Dead, p.Skipped = flags&1 != 0, flags&2 != 0, f.U64(), f.U64()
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
	Configure                       // changes the settings that SettingsMask names
	Rewind                          // puts a cursor at Next, in a new epoch, or creates it there
	TakeOver                        // gives a cursor a new epoch, for an exclusive stream
	Remove
)

var consumerOps = [...]string{Ensure: "create", Configure: "set", Rewind: "rewind", TakeOver: "take over", Remove: "delete"}

// ConsumerChange creates, changes or deletes a cursor or a queue. Its Progress must be valid even if the Op uses only
// the names of the topic and the consumer.
type ConsumerChange struct {
	Op ConsumerOp
	Progress
	TopicID      uint64 // the id that the topic must have; 0: any
	SettingsMask SettingsMask
	Creator      uint64 // as in Batch
	Time         int64  // the leader's clock, unix ns
}

func (c *ConsumerChange) String() string {
	if c.Op == Ensure || c.Op == Rewind {
		return fmt.Sprintf("%s %s at offset %d", consumerOps[c.Op], c.Consumer, c.FirstOpen())
	}
	return fmt.Sprintf("%s %s", consumerOps[c.Op], c.Consumer)
}

// Check returns a *record.InvalidError unless nodes can apply the change.
func (c *ConsumerChange) Check() error {
	if c.Queue && (c.Op == Rewind || c.Op == TakeOver) {
		return &record.InvalidError{Field: "queue", Why: "only a cursor is rewound or taken over"}
	}
	return c.Progress.Check()
}

// ChangeConsumer returns the control entry of a change that Check accepts.
func ChangeConsumer(c ConsumerChange) []byte {
	b := AppendU64(c.Append([]byte{kindControl, controlConsumer, byte(c.Op)}), c.TopicID)
	return AppendU64(append(b, byte(c.SettingsMask)), c.Creator, uint64(c.Time))
}

// decodeConsumer decodes the body of an entry from ChangeConsumer.
func decodeConsumer(body []byte) (Control, error) {
	f := Fields{Rest: body}
	c := &ConsumerChange{Op: ConsumerOp(f.U8()), Progress: f.Progress(), TopicID: f.U64(), SettingsMask: SettingsMask(f.U8()), Creator: f.U64(), Time: int64(f.U64())}
	switch {
	case c.Op > Remove:
		return Control{}, &unknownKindError{fmt.Sprintf("change %d of a cursor or a queue", c.Op)}
	case c.Op == 0 || !f.IsDone() || c.Check() != nil:
		return Control{}, fmt.Errorf("%w: change of a cursor or a queue", ErrMalformed)
	}
	return Control{Consumer: c}, nil
}
