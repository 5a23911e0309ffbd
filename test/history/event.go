package history

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Op is the kind of an event.
type Op uint8

// The operations.
const (
	Produce Op = iota + 1 // one record was sent, alone or on a ProduceStream
	Consume               // the record at one offset was asked for
	Open                  // a ConsumeStream was asked for; the event ends when the stream ends
	Deliver               // a ConsumeStream delivered a record
	Ends                  // GetOffsets
	Take                  // a cursor or a queue delivered a record; Start is that of the call or stream
	Finish                // a client said that the record at Offset is done; OK: that was confirmed

	// A worker's calls for one lease. Refused: the receipt was stale, perhaps because an earlier try of the call has worked.

	Extend
	Retry
	Release
	GiveUp

	// An operator's calls for the jobs in [Offset, Next).

	Cancel  // also Purge
	Redrive // OK: the call has changed the job
	RedriveDead

	Letter   // the job at Offset has a dead letter
	Settings // a response showed a queue's settings
)

// Outcome is the result of an event.
type Outcome uint8

// The outcomes.
const (
	Unknown         Outcome = iota // no answer, or an inconclusive one
	OK                             // acknowledged, read or answered
	Refused                        // it certainly had no effect, and never will
	OutOfRange                     // the log was said to be [Lowest, Next)
	PositionUnknown                // the log was said to end at Next, before the session's position
)

// Forever is the End of an event that was never answered.
const Forever = math.MaxInt64

// Event is one action of a client and its answer. Times are nanoseconds since the recording began.
type Event struct {
	Op      Op
	Outcome Outcome
	Linear  bool   // a linearizable read
	Conn    int32  // index in History.Conns
	Stream  int32  // the number of its ProduceStream or ConsumeStream, from 1; 0: none
	Start   int64  // before the request can have been sent
	End     int64  // after the answer had come
	Asked   uint64 // Consume, Open: the offset asked for; Take: the offset in the token
	Offset  uint64 // the offset of the record, when OK
	Lowest  uint64 // Ends, OutOfRange
	Next    uint64 // Ends, OutOfRange, PositionUnknown
	Sum     uint64 // Produce, Consume, Deliver: the record's Sum
	Time    int64  // the record's timestamp; 0 in a Produce that lets the log assign it
	Key     uint64 // Produce: hash of principal and request id; 0: it had no id

	Topic string // empty: the unnamed log. A topic x that is deleted and created again becomes "x#2"
	Batch int32  // the call's number, from 1, for a ProduceBatch or a Produce that marks an input as done; otherwise 0
	// Conditional marks a Produce whose record must get the offset in Asked. It also marks the Ends event that is
	// recorded when such a Produce meets a conflict.
	Conditional bool

	Consumer string // the name of the cursor or the queue
	Queue    bool
	Job      *Job // set if Queue is, and for a scheduled Produce; immutable
}

// Job holds the details of an event of a queue.
type Job struct {
	Lease   uint64 `json:"lease,omitempty"` // the number in the receipt; it grows with each lease of a job
	Attempt int    `json:"attempt,omitempty"`
	Worker  string `json:"worker,omitempty"` // Take
	Key     uint64 `json:"key,omitempty"`    // Take: a hash of the record's key; 0: it has none
	// Duration is the lease for Take, Extend and Settings, and otherwise the delay. Neither can begin before the event's Start.
	Duration    time.Duration `json:"duration,omitempty"`
	UsesBackoff bool          `json:"uses_backoff,omitempty"` // Retry: the queue chooses the delay
	SparesDead  bool          `json:"spares_dead,omitempty"`  // Finish, Cancel: OK may also mean that the job is dead

	// These belong to Settings.

	ByKey       bool          `json:"by_key,omitempty"`
	MaxAttempts int           `json:"max_attempts,omitempty"`
	MaxInFlight int           `json:"max_in_flight,omitempty"`
	Backoff     time.Duration `json:"backoff,omitempty"`
}

// due returns the earliest time at which the lease or delay of e can be over.
func (e *Event) due() int64 { return e.Start + int64(e.Job.Duration) }

// provenLength returns the length that the log must have reached when e ended, or 0 if e proves nothing about it.
func (e *Event) provenLength() uint64 {
	switch {
	case e.Outcome == OutOfRange || e.Outcome == PositionUnknown || e.Outcome == OK && e.Op == Ends:
		return e.Next
	case e.Outcome == OK && e.Op != Open && e.Op < Finish:
		return e.Offset + 1
	}
	return 0
}

// isEndAnswer reports whether e told its client that the log ends at Next.
func (e *Event) isEndAnswer() bool {
	return e.Op == Ends && e.Outcome == OK || e.Outcome == OutOfRange || e.Outcome == PositionUnknown
}

// Caller is the identity on a connection.
type Caller struct {
	Name      string `json:"name"`
	Session   string `json:"session,omitempty"`   // empty: no session guarantees apply
	Principal string `json:"principal,omitempty"` // the scope of its request ids
}

// Record is a record as it is in a log.
type Record struct {
	Sum  uint64
	Time int64
}

// Log is what a node holds at the end: the records from offset Base on.
type Log struct {
	Node    string
	Topic   string // as in Event
	Base    uint64
	Records []Record
}

// Next is the offset after the last record.
func (l *Log) Next() uint64 { return l.Base + uint64(len(l.Records)) }

// Add appends a record that was read from the node. Records must come in order.
func (l *Log) Add(rec *logv1.Record) error {
	if len(l.Records) == 0 {
		l.Base = rec.GetOffset()
	}
	if rec.GetOffset() != l.Next() {
		return fmt.Errorf("%s: the record has offset %d, but the log's next offset is %d", l.Node, rec.GetOffset(), l.Next())
	}
	l.Records = append(l.Records, Record{Sum: Sum(rec), Time: rec.GetTimestamp()})
	return nil
}

// History is a recording. The events of one stream are in the order in which they happened. Otherwise the order
// means nothing. Clients' events are checked against the first log of their topic.
type History struct {
	Conns  []Caller
	Events []Event
	Logs   []Log
}

// Clone returns a copy that shares nothing mutable with h.
func (h *History) Clone() *History {
	c := &History{
		Conns:  slices.Clone(h.Conns),
		Events: slices.Clone(h.Events),
	}
	for _, l := range h.Logs {
		l.Records = slices.Clone(l.Records)
		c.Logs = append(c.Logs, l)
	}
	return c
}

// Sum returns an FNV-1a hash of the parts of a record that a client chooses: value, key and headers.
func Sum(rec *logv1.Record) uint64 {
	h := fnv.New64a()
	var n [8]byte
	part := func(b []byte) {
		binary.LittleEndian.PutUint64(n[:], uint64(len(b)))
		_, _ = h.Write(n[:]) // it never fails
		_, _ = h.Write(b)
	}
	part(rec.GetValue())
	part(rec.GetKey())
	for _, f := range rec.GetHeaders() {
		part([]byte(f.GetKey()))
		part(f.GetValue())
	}
	return h.Sum64()
}

var (
	opNames = [...]string{
		Produce: "produce", Consume: "consume", Open: "open", Deliver: "deliver", Ends: "ends", Take: "take", Finish: "finish",
		Extend: "extend", Retry: "retry", Release: "release", GiveUp: "give-up", Cancel: "cancel", Redrive: "redrive", RedriveDead: "redrive-dead",
		Letter: "letter", Settings: "settings",
	}
	outcomeNames = [...]string{Unknown: "unknown", OK: "ok", Refused: "refused", OutOfRange: "out-of-range", PositionUnknown: "position-unknown"}
)

func (o Op) String() string      { return opNames[o] }
func (o Outcome) String() string { return outcomeNames[o] }

// Format returns an event as a human-readable line.
func (h *History) Format(e *Event) string {
	caller := Caller{Name: "?"}
	if int(e.Conn) < len(h.Conns) {
		caller = h.Conns[e.Conn]
	}
	s := caller.Name
	if caller.Session != "" && caller.Session != caller.Name {
		s += " (session " + caller.Session + ")"
	}
	s += ": " + e.Op.String()
	if e.Topic != "" {
		s += " in " + e.Topic
	}
	if e.Consumer != "" {
		s += " for " + e.Consumer
	}
	if e.Conditional {
		s += fmt.Sprintf(" expecting %d", e.Asked)
	}
	if e.Linear {
		s += " linearizable"
	}
	if e.Op == Consume || e.Op == Open {
		s += fmt.Sprintf(" at %d", e.Asked)
	}
	switch {
	case e.Op == Cancel:
		s += fmt.Sprintf(" of [%d, %d) → %s", e.Offset, e.Next, e.Outcome)
	case e.Op >= Finish:
		s += fmt.Sprintf(" of %d → %s", e.Offset, e.Outcome)
	case e.Outcome != OK && e.Op == Produce:
		s += fmt.Sprintf(" of %016x → %s", e.Sum, e.Outcome)
	case e.isEndAnswer():
		s += fmt.Sprintf(" → %s [%d, %d)", e.Outcome, e.Lowest, e.Next)
	case e.Outcome == OK && e.Op != Open:
		s += fmt.Sprintf(" → %016x at %d", e.Sum, e.Offset)
	default:
		s += " → " + e.Outcome.String()
	}
	if e.Job != nil && e.Job.Attempt != 0 {
		s += fmt.Sprintf(", attempt %d, lease %x", e.Job.Attempt, e.Job.Lease)
	}
	if e.Job != nil && e.Job.Duration != 0 {
		s += fmt.Sprintf(", for %s", e.Job.Duration)
	}
	if e.Key != 0 {
		s += fmt.Sprintf(", request %016x", e.Key)
	}
	if e.Stream != 0 {
		s += fmt.Sprintf(", stream %d", e.Stream)
	}
	end := "never"
	if e.End != Forever {
		end = time.Duration(e.End).String()
	}
	return s + fmt.Sprintf("  [%s … %s]", time.Duration(e.Start), end)
}
