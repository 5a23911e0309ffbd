package dispatch

import (
	"context"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// holeSearchRows is how many rows a round looks up while it holds the queue's lock. Each may cost a chunk of a pack.
const holeSearchRows = 512

// holeSearch is a walk over a queue's rows, which begins again whenever compaction advances.
type holeSearch struct {
	through, clean record.Offset   // of the topic
	passedAt       int64           // the first pass over pinned records may raise neither offset
	next           record.Offset   // the rows below it are looked up
	found          []record.Offset // jobs in holes that may still have rows
}

// dropCompacted finishes the jobs with rows whose records compaction has removed. No receiver reads them before they are due, and
// they would hold their keys and quote their records until then. It makes at most the given number of rounds, and returns how many are left.
func (t *term) dropCompacted(ctx context.Context, c *machine.Consumer, rounds int) (int, error) {
	if c.JobRows == 0 {
		return rounds, nil
	}
	if topic, _ := t.topics.Find(c.Topic); !topic.HasKeys() || topic.IsCopy() {
		return rounds, nil
	}
	for ; rounds > 0; rounds-- {
		var looked int
		var readErr error
		r, err := t.propose(c.Consumer, c.Epoch, func(r *round) {
			looked, readErr = r.searchHoles()
			r.cancelFound()
		})
		if err != nil { // the queue may be gone
			break
		}
		if err := r.await(ctx); err != nil {
			return rounds, err
		}
		if readErr != nil || looked == 0 && !slices.Contains(r.verdicts, machine.Accepted) {
			return rounds, readErr
		}
	}
	return rounds, nil //nolint:nilerr // a queue that is gone has no rows to drop
}

// isOutdated reports whether compaction may have removed records whose rows the search has passed.
func (s *holeSearch) isOutdated(keys machine.Keys) bool {
	return s.through != keys.Through || s.clean != keys.Clean || s.passedAt != keys.PassedAt
}

// mayHaveCompacted reports whether dropCompacted has work left.
func (r *round) mayHaveCompacted() bool {
	s := &r.holes
	isUnfinished := s.isOutdated(r.Topic.Keys) || s.next < min(max(s.through, s.clean), r.Topic.Next) || len(s.found) > 0
	return r.Topic.HasKeys() && !r.Topic.IsCopy() && isUnfinished
}

// searchHoles looks up some more rows, and returns how many.
func (r *round) searchHoles() (looked int, _ error) {
	s := &r.holes
	keys := r.t.topics.KeysOf(r.Topic.ID)
	if s.isOutdated(keys) {
		*s = holeSearch{through: keys.Through, clean: keys.Clean, passedAt: keys.PassedAt}
	}
	for end := min(max(s.through, s.clean), r.Topic.Next); looked < holeSearchRows; looked++ {
		offset := r.firstTouched(s.next, end)
		if offset == end {
			s.next = end
			break
		}
		_, holeEnd, err := r.t.topics.Records.Probe(r.Topic, offset)
		if _, gone := lostToRetention(err); err != nil && !gone {
			return looked, err
		}
		s.next = offset + 1
		if holeEnd > 0 {
			s.found = append(s.found, offset)
		}
	}
	return looked, nil
}

// firstTouched returns the first job in [from, end) that has a row of its own or is about to get one, or end.
func (r *round) firstTouched(from, end record.Offset) record.Offset {
	for s := range jobs.Finished {
		j, ok := r.table.First(s, from)
		j.Offset = j.End() - 1
		if ok { // a range of fresh jobs has no history, and only its last job is looked up
			end = min(end, j.Offset)
		}
	}
	// The search never goes back, so it would miss a row that a mark in flight is about to create.
	for offset := range r.pending {
		if offset >= from {
			end = min(end, offset)
		}
	}
	return end
}

// cancelFound spares a job until its lease has ended, or two workers could have its key at once.
func (r *round) cancelFound() {
	r.holes.found = slices.DeleteFunc(r.holes.found, func(offset record.Offset) bool {
		j := r.table.Get(offset)
		isIdle := j.State != jobs.Finished && j.State != jobs.Leased && r.pending[offset] == 0
		if isIdle && r.hasSpace(1) {
			m := r.mark(record.Cancel, offset)
			m.Attempt = j.Attempt() // so that no receiver picks it meanwhile
			m.Expired = r.passHole(&j, offset+1).Expired
			r.add(m)
		}
		// The job stays on the list until the table shows it finished, since the Cancel may be lost.
		return j.State == jobs.Finished
	})
}

// passHole returns the arguments of the Cancel for a job in a hole, and for the fresh jobs after it up to end. It may end earlier.
// With Expired, the jobs count as lost.
//
// A row shows that its offset had a job. Among fresh jobs, a hole may also stand for offsets that never had one, and those
// must not raise an alert. So they count only where compaction has certainly removed them since the queue began.
func (r *round) passHole(j *jobs.Job, end record.Offset) record.JobChange {
	if j.State != jobs.Fresh {
		return record.JobChange{Expired: j.State != jobs.Dead}
	}
	keys := &r.Topic.Keys
	from := max(r.Consumer.OldHolesEnd, keys.Horizon) // below the horizon, tombstones have left holes too
	if past := r.Topic.Past; past != nil {
		if gaps := past.Gaps.Within(j.Offset, end); gaps != nil && gaps[0].From > j.Offset {
			end = gaps[0].From
		} else if gaps != nil {
			from = max(from, gaps[0].To)
		}
	}
	switch {
	case r.Topic.Transactions.IsUsed, j.Offset >= keys.TombstoneEnd:
		return record.JobChange{End: end}
	case j.Offset < from:
		return record.JobChange{End: min(end, from)}
	}
	return record.JobChange{End: min(end, keys.TombstoneEnd), Expired: true}
}
