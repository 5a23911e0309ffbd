package record

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
)

// DeadSuffix is appended to the name of a topic to get the name of its dead-letter topic.
const DeadSuffix = ".dead"

// RedriveCursor returns the name of the cursor with which clients redrive a queue's dead letters. The name must never
// change: a new cursor would send all dead letters back again.
func RedriveCursor(queue string) string {
	if name := "redrive." + queue; len(name) <= MaxLegacyName {
		return name
	}
	return fmt.Sprintf("redrive-%x", sha256.Sum256([]byte(queue)))
}

// IsRedrive reports whether c has the form of a RedriveCursor on a topic of dead letters.
func (c Consumer) IsRedrive() bool {
	hasPrefix := strings.HasPrefix(c.Name, "redrive.") || strings.HasPrefix(c.Name, "redrive-")
	return !c.Queue && strings.HasSuffix(c.Topic, DeadSuffix) && hasPrefix
}

// Consumer names a cursor or a queue.
type Consumer struct {
	Topic, Name string
	Queue       bool
}

// Kind returns "cursor" or "queue".
func (c Consumer) Kind() string {
	if c.Queue {
		return "queue"
	}
	return "cursor"
}

func (c Consumer) String() string { return fmt.Sprintf("%s %q of topic %q", c.Kind(), c.Name, c.Topic) }

// Compare orders consumers by topic, name and kind.
func (c Consumer) Compare(d Consumer) int {
	return cmp.Or(strings.Compare(c.Topic, d.Topic), strings.Compare(c.Name, d.Name), strings.Compare(c.Kind(), d.Kind()))
}

// Check returns an *InvalidError unless both names are valid.
func (c Consumer) Check() error {
	if maxLen := MaxStoredName - len(DeadSuffix); c.Queue && len(c.Topic) > maxLen {
		return &InvalidError{"topic", fmt.Sprintf("the name exceeds the limit of %d bytes for a topic with a queue, whose dead-letter topic adds the suffix %q", maxLen, DeadSuffix)}
	}
	if c.Queue {
		return cmp.Or(CheckTopic(c.Topic), checkName("queue", c.Name, MaxTopicName, "._-"))
	}
	return cmp.Or(CheckTopic(c.Topic), CheckCursor(c.Name))
}

// Action is what a Mark does.
type Action uint8

// The actions. A cursor knows only Done.
const (
	Done   Action = iota // finishes the record; on a cursor, all records below the offset
	Retry                // counts a failed attempt
	GiveUp               // finishes the record as a dead letter
	Skip                 // finishes all records below the offset, since retention has deleted them

	// Format 3 adds the following actions on a job. Package jobs has their rules.

	Lease   // gives it to a worker
	Adopt   // records a lease from before format 3
	Block   // makes it wait for its key
	Delay   // makes an untouched job wait until Time
	Extend  // raises its lease's Duration
	Release // ends its lease; it is due at Time
	Fail    // like Release, but counts a failed attempt
	Bury    // ends its lease, and makes it dead; only together with its letter
	Cancel  // finishes it in any state
	Redrive // makes it due at Time
	Purge   // cancels the unfinished jobs below the offset
	Forget  // drops the dead jobs whose letters are below the offset

	// Format 4 adds the following action on a queue.

	Tick // makes Time its last tick, if that is still LastTick

	// Format 6 adds the following actions on a queue.

	Yield  // drops its jobs below the offset, except leased ones and those scheduled for after Time
	Report // notes that a worker has learnt at Time of as many yielded jobs as the offset says

	LastAction = Report
)

// Mark reports to a cursor or a queue what has happened to a record. Clients get it as a token: the `done` token of a
// cursor, or the receipt of a queue.
type Mark struct {
	Consumer
	// Epoch is the consumer's epoch. It changes with a rewind or a takeover, and a later consumer with the same name
	// never reuses it.
	Epoch uint64
	// Offset is the record's offset for a queue, and the offset after the record for a cursor.
	Offset  Offset
	Attempt uint8  // the number of the delivery, from 1
	Term    uint64 // the number of the lease; leaders in format 2 used their Raft term
	// Span is set in the token of a cursor's batch: its first record lies so many offsets below Offset.
	Span uint64
	// Whole is set in a topic token, with which a cursor's reader finishes the earlier records of all partitions.
	Whole Whole

	// These fields are not encoded in tokens.

	// The leader replaces Whole with these two, if the topic has several partitions. Through is its position, and then not 0.
	Through Position
	Others  Others

	Action Action
	Due    uint32 // Retry: the unix second of the next attempt; 0: at once
	JobChange
}

// JobChange holds the arguments of the actions of format 3.
type JobChange struct {
	Time     Millis // when a lease begins, a job dies, or a job is due; 0: it is due at once
	Key      uint64 // a hash of the record's key; 0: it has none
	Worker   uint64 // a hash of the worker's name; 0: it has none
	Process  uint32 // a hash of the name of the worker's process; 0: it has none
	Duration uint32 // of the lease, in milliseconds
	Reason   string // at most MaxJobError bytes
	Expired  bool   // Fail, Bury: the lease has expired. Cancel: the record is erased, so the job counts as skipped
	End      Offset // Cancel of a fresh job: it also finishes the adjoining fresh jobs below this offset, which lie in a hole. Forget: the settled letters below it go too
	LastTick Millis // Tick: the tick that it replaces
}

// MaxJobError is how many bytes of its last error a job keeps.
const MaxJobError = 128

// CheckOf returns the record check for a record's append time, in Unix nanoseconds. From format 3 on, a token carries it
// XORed into the lower half of its epoch. So after disks were restored, the token does not fit another record at the same
// offset. A cursor's token has the check of the record before its offset.
func CheckOf(appended int64) uint64 {
	h := uint64(appended) * 0x9e3779b97f4a7c15
	// A check of 0 would leave the plain epoch, which fits any record.
	return max((h^h>>32)*0xbf58476d1ce4e5b9>>32, 1)
}

// IsSameConsumer reports whether two epochs differ at most by record checks, and by rewinds of a queue.
func IsSameConsumer(epoch, other uint64) bool { return epoch>>32 == other>>32 }

// IsPartlyDone reports whether m is the token of a batch, and a cursor at next has finished some of its records but not all.
func (m *Mark) IsPartlyDone(next Offset) bool {
	return next < m.Offset && uint64(m.Offset-next) < m.Span
}

// MaxToken is at least the length of the longest token.
const MaxToken = 2*MaxStoredName + 96

// AppendToken appends the token of m. It needs no quoting in URLs, JSON or shells. Numbers have the base 36:
//
//	topic~cursor~epoch~offset~c
//	topic~cursor~epoch~offset~first~b
//	topic~cursor~epoch~offset~position~reader~t
//	topic~cursor~epoch~offset~position~reader~first partition~offset after the first~t
//	topic~queue~epoch~offset~attempt~term~q
//
// The last letter shows that the token has not been truncated.
func (m *Mark) AppendToken(b []byte) []byte {
	b = append(append(append(b, m.Topic...), '~'), m.Name...)
	numbers := append(make([]uint64, 0, maxTokenNumbers), m.Epoch, uint64(m.Offset))
	kind := m.Kind()[0]
	switch w := &m.Whole; {
	case m.Queue:
		numbers = append(numbers, uint64(m.Attempt), m.Term)
	case w.IsSet:
		numbers = append(numbers, uint64(w.Position), uint64(w.Reader))
		if w.AfterFirst > 0 {
			numbers = append(numbers, uint64(w.FirstPartition), uint64(w.AfterFirst))
		}
		kind = 't'
	case m.Span > 0:
		numbers = append(numbers, uint64(m.Offset)-m.Span)
		kind = 'b'
	}
	for _, n := range numbers {
		b = strconv.AppendUint(append(b, '~'), n, 36)
	}
	return append(b, '~', kind)
}

const maxTokenNumbers = 6

// Token returns what AppendToken appends.
func (m *Mark) Token() string { return string(m.AppendToken(make([]byte, 0, 96))) }

// ParseToken returns the mark of a token, with the action Done. An *InvalidError names the request's field.
func ParseToken(field, token string) (Mark, error) {
	const besideNumbers = 3 // two names and the letter
	if f := strings.SplitN(token, "~", maxTokenNumbers+besideNumbers); len(token) <= MaxToken && len(f) > besideNumbers {
		var n [maxTokenNumbers]uint64
		for i, digits := range f[2 : len(f)-1] {
			n[i], _ = strconv.ParseUint(digits, 36, 64) // a malformed number fails the comparison with m.Token below
		}
		m := Mark{Consumer: Consumer{Topic: f[0], Name: f[1]}, Epoch: n[0], Offset: Offset(n[1])}
		switch f[len(f)-1] {
		case "q":
			m.Queue = true
			m.Attempt = uint8(n[2])
			m.Term = n[3]
		case "b":
			m.Span = n[1] - min(n[1], n[2])
		case "t":
			m.Whole = Whole{IsSet: true, Position: Position(n[2]), Reader: uint32(n[3]), FirstPartition: uint16(n[4] % MaxPartitions), AfterFirst: Offset(n[5])}
		}
		if m.Check() == nil && m.Token() == token {
			return m, nil
		}
	}
	return Mark{}, &InvalidError{field, "it is neither the done token of a cursor nor the receipt of a queue; send it back unchanged"}
}

// ParseToken is like the package-level ParseToken, but also refuses a token that does not belong to c.
func (c Consumer) ParseToken(field, token string) (Mark, error) {
	m, err := ParseToken(field, token)
	if err == nil && m.Consumer != c {
		return Mark{}, &InvalidError{field, "it belongs to " + m.String()}
	}
	return m, err
}

// MaxFinishes is how many acks one call of node.v1.Node.Finish may have.
const MaxFinishes = 256
