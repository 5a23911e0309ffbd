package dispatch

import (
	"context"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// Eviction is what a queue had to forget early, near the limit on rows.
type Eviction struct {
	Queue   record.Consumer
	Dead    int // jobs
	Settled int // rows of settled letters
}

// spareRows counts rows of one kind that can make way, and finds the queue that gives them up first.
type spareRows struct {
	total, most int
	largest     *machine.Consumer
}

func (s *spareRows) add(r *round, rows int) {
	s.total += rows
	// An owner well within its share loses nothing to the backlog of another (Q5).
	if rows > s.most && r.Quota.Excess(evictPercent) > 0 {
		s.largest = r.Consumer
		s.most = rows
	}
}

// evict frees rows of one queue. Dead jobs go first, since a redrive can still append their letters. Without settled letters, it
// would repeat jobs.
func (t *term) evict(ctx context.Context, dead, settled spareRows) Eviction {
	switch n, err := t.makeWay(ctx, dead, deadPercent, (*round).forgetDead); {
	case err != nil:
		return Eviction{}
	case n > 0:
		return Eviction{Queue: dead.largest.Consumer, Dead: n}
	}
	if n, err := t.makeWay(ctx, settled, settledPercent, (*round).forgetSettled); err == nil && n > 0 {
		return Eviction{Queue: settled.largest.Consumer, Settled: n}
	}
	return Eviction{}
}

// makeWay forgets rows of the largest queue, but leaves their kind a percentage of the limit. It returns their number.
func (t *term) makeWay(ctx context.Context, s spareRows, keptPercent int, forget func(*round, int) int) (count int, _ error) {
	if s.largest == nil {
		return 0, nil
	}
	_, err := t.commit(ctx, s.largest.Consumer, s.largest.Epoch, func(r *round) {
		if excess := min(r.Quota.Excess(evictPercent), s.total-r.Quota.Limit*keptPercent/100); excess > 0 {
			count = forget(r, excess)
		}
	})
	return count, err
}

// forgetDead drops the n oldest dead jobs, up to maxForgotten. It returns their number.
func (r *round) forgetDead(n int) (count int) {
	m := r.mark(record.Forget, 0)
	for j := range r.table.Oldest(jobs.Dead) {
		if count >= min(n, maxForgotten) {
			break
		}
		m.Offset = j.Link + 1
		count++
	}
	if count > 0 {
		r.add(m)
	}
	return count
}

// forgetSettled drops the n oldest rows of settled letters, up to maxForgotten. It returns their number.
func (r *round) forgetSettled(n int) int {
	count, end := r.oldestSettled(min(n, maxForgotten))
	if count > 0 {
		r.dropSettledBelow(end)
	}
	return count
}

// dropPassedLetters frees the rows of the settled letters that the redrive cursor or retention has passed. It reports whether
// there are any.
func (r *round) dropPassedLetters() bool {
	count, end := r.oldestSettled(1)
	if count == 0 {
		return false
	}
	cursor, err := r.t.lookup(record.Consumer{Topic: r.Topic.Name + record.DeadSuffix, Name: record.RedriveCursor(r.Consumer.Name)})
	if err != nil {
		return false
	}
	passed, err := r.t.topics.Records.EstimateLowest(cursor.Topic)
	if cursor.Consumer != nil {
		passed = max(passed, cursor.Consumer.Next)
	}
	if err != nil || end > passed {
		return false
	}
	r.dropSettledBelow(passed)
	return true
}

// oldestSettled counts up to n rows of settled letters, and returns the offset after their letters. n must be positive.
func (r *round) oldestSettled(n int) (count int, end record.Offset) {
	var last jobs.LetterBlock
	for b := range r.table.Settled {
		last = *b
		count++
		if count == n {
			break
		}
	}
	if count == 0 {
		return 0, 0
	}
	return count, last.End()
}

func (r *round) dropSettledBelow(letter record.Offset) {
	m := r.mark(record.Forget, 0)
	m.End = letter
	r.add(m)
}
