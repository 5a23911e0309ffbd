package jobs

// Quota is the number of rows in all queues and its limit, as one queue meets them.
//
// From format 4 on, there are Extra rows on top of the limit, of which each owner of queues has an equal Share. So the
// backlog of one owner cannot stop the queues of another (Q5).
type Quota struct {
	Rows, Limit int
	Extra       int
	Own, Share  int // the rows in all queues of the queue's owner, and its part of Extra
}

// smallQueue is the number of rows up to which a queue may use the last tenth of the limit.
const smallQueue = 1000

// Plus returns the quota after the queue has got n more rows.
func (q Quota) Plus(n int) Quota {
	q.Rows += n
	q.Own += n
	return q
}

// ceiling bounds all shares together. They shrink when an owner is added, so earlier owners may have more than theirs.
func (q Quota) ceiling() int { return q.Limit + q.Extra }

func (q Quota) fitsShare(n int) bool { return q.Own+n <= q.Share && q.Rows+n <= q.ceiling() }

// CanWait reports whether n more rows may be scheduled. The rest of the limit keeps queues running (Q4).
func (q Quota) CanWait(n int) bool { return q.Rows+n <= q.Limit-q.Limit/5 || q.fitsShare(n) }

// CanBlock reports whether one more job may wait for its key.
func (q Quota) CanBlock() bool { return q.IsBelow(85) || q.fitsShare(1) }

// CanLease reports whether a queue with the given number of rows may get one for a fresh job.
func (q Quota) CanLease(rows int) bool {
	if rows <= smallQueue {
		return q.canAdd()
	}
	return q.Rows < q.Limit-q.Limit/10 || q.fitsShare(1)
}

func (q Quota) canAdd() bool { return q.Rows < q.Limit || q.fitsShare(1) }

// IsBelow reports whether all rows take less than a percentage of the limit, or the owner's less than that of its share.
func (q Quota) IsBelow(percent int) bool {
	return 100*q.Rows < percent*q.Limit || 100*q.Own < percent*q.Share && q.Rows < q.ceiling()
}

// Excess returns how many rows the owner must free, until all rows take only a percentage of the limit, or its own only that of
// its share.
func (q Quota) Excess(percent int) int {
	return max(0, min(q.Rows-q.Limit*percent/100, q.Own-q.Share*percent/100))
}
