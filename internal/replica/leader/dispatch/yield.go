package dispatch

import (
	"context"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file keeps a queue whose workers are gone or broken from stopping producers.

// Yield drops a queue's jobs below an offset; see jobs.Table.Yield. The queue's next receive fails with apierr.JobsLost.
func (d *Dispatcher) Yield(ctx context.Context, c *machine.Consumer, before record.Offset) error {
	t := d.current.Load()
	if t == nil {
		return d.raft.Refusal()
	}
	_, err := t.commit(ctx, c.Consumer, c.Epoch, func(r *round) { r.yield(before) })
	return err
}

func (r *round) yield(before record.Offset) {
	m := r.mark(record.Yield, before)
	m.Time = r.millis()
	r.add(m)
}

// yieldRows drops the oldest due jobs of an abandoned queue, if its owner has too many rows. It reports whether it has.
func (r *round) yieldRows() bool {
	excess := r.Quota.Excess(crowdedPercent)
	if excess == 0 || r.Topic.Config.KeepUnfinished || !r.t.topics.Consumers.IsAbandoned(r.Consumer, r.guarded) {
		return false
	}
	var before record.Offset
	for j := range r.table.Oldest(jobs.Scheduled) {
		if excess == 0 || j.Time > r.millis() {
			break
		}
		before = max(before, j.End())
		excess--
	}
	before = min(before, r.Topic.ReadEnd()) // an open record is no job yet
	if before > 0 {
		r.yield(before)
	}
	return before > 0
}

// lacksLeaseTime reports whether a queue with jobs has yet to begin the week after which it counts as abandoned. So it is
// after an import, a promotion, and a migration.
func (t *term) lacksLeaseTime(c *machine.Consumer) bool {
	if c.LeasedAt != 0 || t.topics.Format() < entry.Format6 { // tests of migrations write their old data with this code
		return false
	}
	topic, _ := t.topics.Find(c.Topic)
	return !topic.IsCopy() && c.FirstOpen() < topic.Next
}

// report notes that a worker learns of some yielded jobs. A count of 0 only sets the queue's LeasedAt.
func (r *round) report(count uint64) {
	m := r.mark(record.Report, record.Offset(count))
	m.Time = r.millis()
	r.add(m)
}

// reportLoss returns a pick that takes no job, if the queue has yielded jobs of which no worker knows. Otherwise it returns nil.
func (r *round) reportLoss(rc *receiver) *pick {
	if r.Consumer.Unreported == 0 || rc.isReplaced() {
		return nil
	}
	r.report(r.Consumer.Unreported)
	return &pick{round: r, rc: rc}
}

// lossError returns the error of a committed pick from reportLoss, unless another receiver came first.
func (p *pick) lossError() error {
	if len(p.verdicts) == 0 || p.marks[0].Action != record.Report || p.verdicts[0] != machine.Accepted {
		return nil
	}
	return apierr.JobsLost{Topic: record.BaseTopic(p.Consumer.Topic), Queue: p.Consumer.Name, Jobs: uint64(p.marks[0].Offset)}
}

// stopsForDeadJobs reports whether the queue leases no fresh job, since each might die too. Dead jobs keep their rows for
// dead_age, so a broken worker would otherwise use up those of all queues.
func (p *pick) stopsForDeadJobs() bool {
	dead := int(p.summary.Counts[jobs.Dead])
	if dead <= p.Quota.Limit*deadPercent/100 || p.Quota.Excess(crowdedPercent) == 0 {
		return false
	}
	p.limit = limitReached("%s leases no new job: it has %d dead jobs, and all queues together track %d of the %d jobs that queues.max_jobs allows; "+
		"redrive or cancel the dead jobs, or raise that setting", p.Consumer.Consumer, dead, p.Quota.Rows, p.Quota.Limit)
	p.scheduleRescan(p.now.Add(SweepInterval)) // other queues may free rows
	return true
}
