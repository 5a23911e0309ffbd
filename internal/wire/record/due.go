package record

import (
	"bytes"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// A scheduled record begins with the field "term" twice: first with its due time, then with 0.
//
// Decoders take the last value, so clients see nothing. Store removes that field, so a client can neither forge a due
// time nor copy it to an output. Whatever copies stored records keeps it, as backups and mirrors do.
const (
	dueTag = fieldTerm<<3 | byte(protowire.VarintType)

	// MaxDelay is how far ahead a job can be due.
	MaxDelay = 366 * 24 * time.Hour
	// DueBytes is the most by which Schedule enlarges a record in a batch.
	DueBytes = 1 + 7 + 2 + 1
)

// Millis is a time in Unix milliseconds.
type Millis int64

// DueAt returns t, rounded up so that no job runs early.
func DueAt(t time.Time) Millis { return Millis(t.Add(time.Millisecond - 1).UnixMilli()) }

// Time converts m.
func (m Millis) Time() time.Time { return time.UnixMilli(int64(m)) }

// Schedule gives a due time to p, whose records come from StoreBatch.
func (p *Part) Schedule(due Millis) {
	prefix := append(protowire.AppendVarint([]byte{dueTag}, uint64(due)), dueTag, 0)
	out := make([]byte, 0, len(p.Records)+int(p.Count)*DueBytes)
	for rest := p.Records; len(rest) > 0; {
		var rec []byte
		rec, rest, _ = Cut(rest)
		out = append(append(protowire.AppendVarint(out, uint64(len(prefix)+len(rec))), prefix...), rec...)
	}
	p.Records, p.Due = out, due
}

// CutDue splits a stored record into its due time, or 0, and the rest.
func CutDue(rec []byte) (Millis, []byte) {
	if len(rec) == 0 || rec[0] != dueTag {
		return 0, rec
	}
	due, n := protowire.ConsumeVarint(rec[1:])
	if n <= 0 || !bytes.HasPrefix(rec[1+n:], []byte{dueTag, 0}) {
		return 0, rec
	}
	return Millis(due), rec[n+3:]
}

// DelayOf converts the milliseconds in a request's field. Beyond MaxDelay, the error is an *InvalidError.
func DelayOf(field string, ms uint64) (time.Duration, error) {
	if limit := uint64(MaxDelay.Milliseconds()); ms > limit {
		return 0, &InvalidError{field, fmt.Sprintf("%d ms exceed the limit of 366 days (%d ms)", ms, limit)}
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// DelayUntil converts the Unix nanoseconds in a request's field "at". A past time gives 0. Beyond MaxDelay, the error is an
// *InvalidError.
func DelayUntil(nanos int64, now time.Time) (time.Duration, error) {
	at := time.Unix(0, nanos).UTC()
	delay := max(at.Sub(now), 0)
	if delay > MaxDelay {
		return 0, &InvalidError{"at", at.Format(time.RFC3339) + " is more than 366 days ahead"}
	}
	return delay, nil
}

// When says when a job runs. At most one field is set, and none means now.
type When struct {
	At       int64 // Unix nanoseconds
	Delay    time.Duration
	Priority Priority
}

func whenAfter(ms uint64) (w When, err error) {
	w.Delay, err = DelayOf("delay_ms", ms)
	return w, err
}

func whenAtPriority(n uint64) (w When, err error) {
	w.Priority, err = PriorityOf("priority", n)
	return w, err
}

// DelayFrom returns how long after now the job is due, from 0 to MaxDelay. Beyond that, the error is an *InvalidError.
func (w When) DelayFrom(now time.Time) (time.Duration, error) {
	if w.At != 0 {
		return DelayUntil(w.At, now)
	}
	return w.Delay, nil
}

// CheckDueTimes returns the first error of DelayFrom among the parts.
func CheckDueTimes(parts []Part, now time.Time) error {
	for i := range parts {
		if _, err := parts[i].When.DelayFrom(now); err != nil {
			return err
		}
	}
	return nil
}

// Field numbers of log.v1.ScheduleRequest.
const scheduleAt, scheduleDelay = 3, 4

var scheduleSchema = schema{protowire.BytesType, protowire.BytesType, protowire.VarintType, protowire.VarintType}

// ParseSchedule is ParseProduceBatch for a log.v1.ScheduleRequest. It sets each part's When, and leaves space for Part.Schedule.
func ParseSchedule(req []byte, limit int) ([]Part, error) {
	parts, err := parseGroup(req, limit, Overhead+DueBytes, (*batchParser).part)
	if err != nil {
		return nil, err
	}
	var when When
	err = scheduleSchema.each(req, func(num protowire.Number, _ []byte, n uint64) (err error) {
		switch num {
		case scheduleAt:
			when = When{At: int64(n)}
		case scheduleDelay:
			when, err = whenAfter(n)
		}
		return err
	})
	for i := range parts {
		parts[i].When = when
	}
	return parts, err
}
