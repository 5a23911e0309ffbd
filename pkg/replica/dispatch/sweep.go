package dispatch

import (
	"context"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// SweepInterval is how often the owner of a Dispatcher calls Sweep.
const SweepInterval = 2 * time.Second

// Sweep frees the rows that no receiver would: those of old dead jobs, and of deleted records in queues without workers. After a
// failure, the next call tries again.
func (d *Dispatcher) Sweep(ctx context.Context) {
	t := d.current.Load()
	if t == nil || d.topics.Format() < entry.FormatTables {
		return
	}
	var rounds []*round
	var mostDead *machine.Consumer
	var dead uint64
	for c := range d.topics.ConsumersFrom(record.Consumer{Queue: true}) {
		if c.Jobs == nil || c.JobRows == 0 && c.Next >= c.WindowEnd { // a round also commits the leases of format 2
			continue
		}
		r, err := t.propose(c.Consumer, c.Epoch, func(r *round) {
			r.skipDeleted()
			r.forgetDead(0)
		})
		if err != nil {
			continue
		}
		if n := c.Jobs.Summary().Counts[jobs.Dead]; n > dead {
			mostDead, dead = c, n
		}
		if len(r.marks) > 0 {
			rounds = append(rounds, r)
		}
	}
	for _, r := range rounds {
		_ = r.await(ctx)
	}
	if mostDead != nil { // dead jobs make way shortly before scheduling would stop; their letters remain
		_, _ = t.commit(ctx, mostDead.Consumer, mostDead.Epoch, func(r *round) { r.forgetDead(r.Quota.Rows - r.Quota.Limit*3/4) })
	}
}

// skipDeleted finishes the jobs whose records retention has deleted, unless they are leased.
func (r *round) skipDeleted() {
	if r.skippedFloor == r.Topic.Floor+1 {
		return
	}
	lowest, err := r.t.topics.Lowest(r.Topic)
	leased, isLeased := r.table.First(jobs.Leased, 0)
	if isLeased = isLeased && leased.Offset < lowest; isLeased && r.legacy != nil {
		lowest = leased.Offset // format 2 would finish it
	}
	if r.table.HasBelow(lowest, record.Skip) {
		r.add(r.mark(record.Skip, lowest))
	} else if err == nil && !isLeased && len(r.pending) == 0 {
		r.skippedFloor = r.Topic.Floor + 1
	}
}

// forgetDead drops the dead jobs that are older than dead_age, and at least the n oldest.
func (r *round) forgetDead(n int) {
	const most = 65536 // about as many as an entry drops
	m, oldest, count := r.mark(record.Forget, 0), record.DueAt(r.now.Add(-r.Consumer.Effective().DeadAge)), 0
	for j := range r.table.Oldest(jobs.Dead) {
		if count++; count > most || count > n && j.Time >= oldest {
			break
		}
		m.Offset = j.Link + 1
	}
	if m.Offset > 0 {
		r.add(m)
	}
}
