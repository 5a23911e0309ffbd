// Package jobs holds the jobs of one queue, and the rules by which marks change them. The state machine has a Table for each
// queue, so these rules are part of format 3. Package dispatch decides which marks to propose.
//
//	Fresh, Scheduled ──► Leased ──► finished, or Dead
//	   │                  ▲  │
//	   ▼                  │  ▼
//	Blocked ──────────► Ready, Delayed
package jobs

import (
	"fmt"
	"math"
	"unique"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// State is the state of a job. Leased, Ready and Delayed jobs hold their keys.
type State uint8

// The states.
const (
	Fresh     State = iota // no leader has read its record yet
	Scheduled              // due at Time, by its producer's choice or after a redrive
	Leased                 // with a worker since Time
	Ready                  // due by any clock; Time orders it among the due jobs
	Delayed                // its next attempt is due at Time
	Blocked                // another job holds its key; a retry from format 2 also waits for Time
	Dead                   // failed permanently at Time
	Finished               // it has no row
)

var stateNames = [...]string{"fresh", "scheduled", "leased", "ready", "delayed", "blocked", "dead", "finished"}

func (s State) String() string { return stateNames[s] }

// Job is a row. A fresh row may stand for many jobs. A fresh job has a history only if it comes from format 2, a backup or a mirror.
type Job struct {
	Offset record.Offset
	Link   record.Offset // Fresh: the offset after the row's jobs; Dead: the offset of its letter
	Time   record.Millis
	Since  record.Millis // when it became due first or was redriven, or else its priority; 0: at its append
	Key    uint64
	Lease  uint64 // the number of its current or last lease

	Worker            uint64 // Worker, Process and Duration describe the current lease, as in record.JobChange
	Process, Duration uint32

	lastError unique.Handle[string] // an outage gives many jobs the same error
	State     State
	Failures  uint8
	Expiries  uint8 // how many of the failures were expired leases
}

// Attempt returns the number of the current or next attempt.
func (j *Job) Attempt() uint8 { return j.Failures + 1 }

// LastError returns the reason of the last failure.
func (j *Job) LastError() string {
	if j.lastError == (unique.Handle[string]{}) {
		return ""
	}
	return j.lastError.Value()
}

func (j *Job) setLastError(text string) {
	j.lastError = unique.Handle[string]{}
	if text != "" {
		j.lastError = unique.Make(text)
	}
}

// End returns the offset after the row's jobs.
func (j *Job) End() record.Offset {
	if j.State == Fresh {
		return j.Link
	}
	return j.Offset + 1
}

// Fields is the stored form of a row.
func (j *Job) Fields(c *row.Codec) {
	row.Int(c, 1, &j.Offset)
	row.Int(c, 2, &j.State)
	row.Int(c, 3, &j.Link)
	row.Int(c, 4, &j.Time)
	row.Int(c, 5, &j.Since)
	row.Int(c, 6, &j.Key)
	row.Int(c, 7, &j.Lease)
	row.Int(c, 8, &j.Worker)
	row.Int(c, 9, &j.Process)
	row.Int(c, 10, &j.Duration)
	row.Int(c, 11, &j.Failures)
	row.Int(c, 12, &j.Expiries)
	text := j.LastError()
	c.String(13, &text)
	// Writing a checkpoint must not assign to the row, which other goroutines read.
	if text != j.LastError() {
		j.setLastError(text)
	}
}

// Hash covers all fields. It encodes nothing, since every lease needs it twice.
func (j *Job) Hash() uint64 {
	h := xxhash.Sum64String(j.LastError())
	for _, v := range [...]uint64{
		uint64(j.Offset), uint64(j.Link), uint64(j.Time), uint64(j.Since), j.Key, j.Lease, j.Worker,
		uint64(j.Process)<<32 | uint64(j.Duration), uint64(j.State)<<16 | uint64(j.Failures)<<8 | uint64(j.Expiries),
	} {
		h = (h ^ v) * 0x9e3779b97f4a7c15
		h ^= h >> 29
	}
	return h
}

// check returns an error unless j is a valid row within [from, to).
func (j *Job) check(from, to record.Offset) error {
	isInRange := from <= j.Offset && j.Offset < j.End() && j.End() <= to
	hasAttempt := j.Failures < math.MaxUint8 || j.State == Dead
	waitsForNoKey := j.State == Blocked && j.Key == 0
	isValidState := j.State < Finished && hasAttempt && !waitsForNoKey
	if !isInRange || !isValidState || len(j.LastError()) > record.MaxJobError {
		return fmt.Errorf("%w: job at offset %d", row.ErrMalformed, j.Offset)
	}
	return nil
}
