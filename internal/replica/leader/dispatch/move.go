package dispatch

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Move is a new due time for jobs.
type Move struct {
	At         int64 // Unix nanoseconds; 0: Delay applies
	Delay      time.Duration
	ClusterAge time.Duration // the retention period of topics without their own
}

// due is never in the past, where it could stand for a priority.
func (m Move) due(now record.Millis) (record.Millis, error) {
	if m.At == 0 {
		return record.DueAt(now.Time().Add(m.Delay)), nil
	}
	delay, err := record.DelayUntil(m.At, now.Time())
	return record.DueAt(now.Time().Add(delay)), err
}

// ageOf returns the age at which a topic's jobs lose their records, or 0.
func (m Move) ageOf(t *catalog.Topic) time.Duration {
	switch {
	case t.KeepsUnfinished():
		return 0
	case t.Config.HasOwnRetention():
		return t.Config.RetainAge
	}
	return m.ClusterAge
}

// Move schedules those of the jobs that are scheduled, dead, or fresh without an attempt, and returns their number. It moves none
// if retention would delete any before it is due.
func (d *Dispatcher) Move(ctx context.Context, name record.Consumer, offsets []record.Offset, m Move) (uint64, error) {
	in, err := d.inspectOffsets(ctx, name, offsets)
	if err != nil {
		return 0, err
	}
	due, err := m.due(in.now)
	if err != nil {
		return 0, err
	}
	var chosen []record.Offset
	for _, offset := range slices.Compact(slices.Sorted(slices.Values(offsets))) {
		ok, err := in.mayMove(ctx, offset, due, m.ageOf(&in.Topic))
		if err != nil {
			return 0, err
		}
		if ok {
			chosen = append(chosen, offset)
		}
	}
	return in.move(ctx, chosen, due)
}

// isMovable reports whether a Redrive mark schedules the job. It would make a retry ready at once.
func isMovable(j jobs.Job) bool {
	isUntried := j.State == jobs.Fresh && j.Failures == 0
	return isUntried || j.State == jobs.Scheduled || j.State == jobs.Dead
}

// mayMove reports whether an offset has a movable job. It returns an error if the record would reach that age before it is due.
func (in *inspection) mayMove(ctx context.Context, offset record.Offset, due record.Millis, age time.Duration) (bool, error) {
	if !isMovable(in.table.Get(offset)) || isUnpinned(&in.ConsumerView, offset) {
		return false, nil
	}
	rec, err := pack.Await(ctx, pack.MaxWait, func() (stored, error) { return in.records.read(in.t.topics, in.Topic, offset) })
	if _, gone := lostToRetention(err); gone {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if rec.isNoJob() || rec.isErased() || isForeign(rec.data, in.Consumer.Consumer) {
		return false, nil
	}
	expiry := time.Unix(0, rec.appended).Add(age)
	if age > 0 && due > in.now && !due.Time().Before(expiry) {
		return false, &record.InvalidError{Field: "due", Why: fmt.Sprintf(
			"job %d would be due at %s, but topic %q keeps its record for only %s, until %s; "+
				"choose an earlier time, or raise the retention period with logd topic set, which also has -keep-unfinished",
			offset, due.Time().UTC().Format(time.RFC3339), in.Topic.Name, syntax.Duration(age), expiry.UTC().Format(time.RFC3339))}
	}
	return true, nil
}

// move commits the marks. A job with another mark in flight waits for that, since only the result tells whether it can move.
func (in *inspection) move(ctx context.Context, offsets []record.Offset, due record.Millis) (moved uint64, _ error) {
	c := in.Consumer
	for len(offsets) > 0 {
		var settled <-chan struct{}
		var verdict machine.Verdict
		r, err := in.t.commit(ctx, c.Consumer, c.Epoch, func(r *round) {
			settled = r.q.changed.Next()
			offsets, verdict = r.addMoves(c.Epoch, offsets, due)
		})
		if err != nil {
			return moved, err
		}
		moved += countAccepted(r.verdicts)
		if _, err := checkVerdicts(c.Consumer, slices.Concat(r.verdicts, []machine.Verdict{verdict})); err != nil {
			return moved, err
		}
		if len(offsets) > 0 {
			if err := wait.For(ctx, settled); err != nil {
				return moved, err
			}
		}
	}
	return moved, nil
}

// addMoves adds the marks for the movable jobs, and returns the pending jobs. Unless the verdict is Accepted, it has added none.
func (r *round) addMoves(epoch uint64, offsets []record.Offset, due record.Millis) (pending []record.Offset, _ machine.Verdict) {
	if r.epoch != epoch {
		return nil, machine.Moved
	}
	var movable []jobs.Job
	newRows := 0
	for _, offset := range offsets {
		switch j := r.table.Get(offset); {
		case r.pending[offset] > 0:
			pending = append(pending, offset)
		case isMovable(j):
			movable = append(movable, j)
			if j.State == jobs.Fresh {
				newRows += 2 // it may split a fresh row
			}
		}
	}
	if newRows > 0 && !r.Quota.CanWait(newRows) {
		return nil, machine.TooManyJobs
	}
	for _, j := range movable {
		m := r.mark(record.Redrive, j.Offset)
		// An attempt makes the job pending. Otherwise a receiver could lease it by its old time, right behind this mark.
		m.Attempt = 1
		m.Time = due
		r.add(m)
	}
	return pending, machine.Accepted
}
