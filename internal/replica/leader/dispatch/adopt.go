package dispatch

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// Format 2 stored no leases. So after the switch, a worker may have the receipt of a job that has no lease in the table.
// All such jobs lie below machine.Consumer.WindowEnd.

// adopt returns the lease for a receipt from a leader of format 2, or nil. Such a receipt counts until the job is leased again.
func (r *round) adopt(m record.Mark) *lease {
	if r.pending[m.Offset] > 0 {
		// The table does not show the mark in flight yet. Adopting the receipt now could give the job two workers (Q1).
		if l := r.leases[m.Offset]; l != nil && l.number == m.Term {
			return l
		}
		return nil
	}
	if m.Offset >= r.Consumer.WindowEnd {
		return nil // a receipt from before a rewind gets here if its record is deleted
	}
	m.Action = record.Adopt
	if m.Term == 0 || r.table.Judge(&m, r.rules()) != jobs.Accepted {
		return nil
	}
	rec, err := r.q.records.read(r.t.topics, r.Topic, m.Offset)
	if _, gone := lostToRetention(err); err != nil && !gone {
		// A lease without its key would let the key's next job run beside it (Q2). Only a deleted record has no key.
		return nil
	}
	m.Key = keyOf(rec.data)
	m.Time = r.millis()
	l := &lease{number: m.Term}
	r.setLease(m.Offset, l)
	r.add(m)
	return l
}

// formerLeasesEnd returns when the leases are over that earlier leaders have granted in format 2.
func (r *round) formerLeasesEnd() record.Millis {
	if r.Consumer.Term >= r.t.number {
		return 0
	}
	// If the queue's lease was shortened, workers may still have the longer one, until LeasedUntil.
	return max(r.dueAt(r.t.began.Add(r.Consumer.Lease)), record.DueAt(time.Unix(0, r.Consumer.LeasedUntil)))
}
