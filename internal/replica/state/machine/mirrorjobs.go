package machine

import (
	"cmp"
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the rules of format 3 for the consumers of copies. pkg/mirror/DESIGN.md has their reasons.

// syncConsumers returns the verdict on a change from entry.Sync on, and carries it out.
func (m *Machine) syncConsumers(l Link, link int, c *entry.MirrorChange, result *Result) (v Verdict) {
	switch {
	case c.Op == entry.Reset && c.Version == max(l.Version, l.Reached):
		l.Version = 0
		l.Reached = 0
		l.IsExact = false
	case c.Op == entry.Reset, c.Op == entry.BeginRun && l.isLate(c.Version):
		return Stale
	case c.Op == entry.BeginRun:
		l.Reached = c.Version
		for i := range c.Consumers {
			_, verdict := m.ensureCopy(link, &c.Consumers[i], result)
			v = cmp.Or(v, verdict)
		}
	case c.Version < l.Reached:
		// The snapshot is older than a copied done. It would reopen a job whose output is here already.
		return Fenced
	case c.Version < l.Version:
		// A slower mirror must not move the consumers back.
		return Stale
	case c.Op == entry.Sync:
		l.Version = c.Version
		for i := range c.Consumers {
			verdict := m.syncConsumer(link, &c.Consumers[i], result)
			v = cmp.Or(v, verdict)
		}
	case c.Op == entry.Settle:
		l.Version = c.Version
		for i := range c.Bindings {
			m.settle(link, &c.Bindings[i])
		}
	default:
		l.Version = c.Version
		l.IsExact = c.Op == entry.Vouch
	}
	m.topics.setLink(link, l)
	m.topics.Changes++
	return v
}

// settle lets the retention of a copy go as far as the source's. It ignores a snapshot from before the copy's last hole,
// since the source may have reopened jobs below that hole afterwards.
func (m *Machine) settle(link int, b *entry.Binding) {
	t := m.topics.byName(b.Name)
	if !t.isCopyOf(link, b.SourceID) || t.ID != b.TargetID {
		return
	}
	if b.Lowest > t.Next || t.Pins.IsFilling && b.Lowest < t.Pins.To {
		return
	}
	t = m.topics.byID.Edit(t.ID)
	t.Origin.Lowest = b.Lowest
	m.endFill(t)
}

// isLate reports whether the consumers may be newer than the source's entry at index.
func (l *Link) isLate(index uint64) bool { return index <= l.Version || index < l.Reached }

// doubt notes that any consumer of the link may have missed a done.
func (s *topics) doubt(link int) {
	if l := s.links[link]; l.IsExact {
		l.IsExact = false
		s.setLink(link, l)
	}
}

// ensureCopy returns the row of k's consumer, for editing. A missing queue, or one of another generation, begins k's generation.
func (m *Machine) ensureCopy(link int, k *entry.CopiedConsumer, result *Result) (*Consumer, Verdict) {
	s := m.topics
	switch t := s.byName(k.Topic); {
	case !t.isCopyOf(link, k.SourceID):
		return nil, NotFound
	case k.Next > t.Next:
		// After a promotion, the consumer would skip this cluster's own records up to that offset.
		return nil, NotDelivered
	}
	isNew := s.consumers.Get(k.Consumer) == nil
	if isNew {
		if v := m.createConsumer(&entry.ConsumerChange{Progress: k.Progress}, result); v != Accepted {
			return nil, v
		}
		s.Changes++
	}
	c := s.consumers.Edit(k.Consumer)
	if c.Queue && (isNew || k.Run.Replaces(c.Run)) {
		c.Run, c.Next = k.Run, k.Run.First
		s.startJobs(c)
	}
	c.Epoch = m.Hash
	c.WindowEnd = 0
	if !c.Queue { // a former source's tokens and owners count no more
		c.Term = 0
	}
	result.touch(c)
	return c, Accepted
}

// syncConsumer returns the verdict on a consumer of a snapshot, and carries it out.
func (m *Machine) syncConsumer(link int, k *entry.CopiedConsumer, result *Result) Verdict {
	if k.Remove {
		return m.copyConsumer(link, k, result)
	}
	s := m.topics
	old := s.consumers.Get(k.Consumer)
	isInDoubt := old == nil || old.Run != k.Run || old.MayRepeat
	c, v := m.ensureCopy(link, k, result)
	if v != Accepted {
		return v
	}
	s.charge(c.Creator, c.usage().negated())
	s.setCommitted(c, k.Committed)
	c.Progress = k.Progress
	s.charge(c.Creator, c.usage())
	if !c.Queue {
		return Accepted
	}
	s.replaceJobs(c, k.Next, math.MaxUint64, func() { c.Jobs.Truncate(k.Next) })
	for _, p := range k.Pages {
		if !c.Jobs.Fits(p, s.JobQuota()) {
			v = TooManyJobs
			continue
		}
		s.replacePage(c, p)
	}
	c.Run = entry.Run{ID: k.Run.ID, First: min(k.Run.First, c.Next)}
	c.MayRepeat = k.MayRepeat
	if isInDoubt && !c.MayRepeat {
		// Only jobs that equal the snapshot's show that no done is missing.
		c.MayRepeat = c.Next != k.Next || c.Jobs.Sums().Total() != k.Sum
	}
	return v
}

// copyDone carries out the done of a copied batch that was just accepted. The records stay even if it fails.
func (m *Machine) copyDone(link int, b *entry.Batch, result *Result) {
	s := m.topics
	done := b.Parts[0].Done
	isAborted := b.IsHole() && b.Transaction(0) != record.Transaction{}
	isUnknown := b.SourceIndex() == 0 || b.IsHole() && !isAborted // compaction removes a done with its outputs
	if done == nil && !isUnknown {
		return
	}
	l := s.links[link]
	isTimely := !l.isLate(b.SourceIndex())
	if isTimely && l.Reached < b.SourceIndex() {
		l.Reached = b.SourceIndex()
		s.setLink(link, l)
	}
	if isUnknown {
		s.doubt(link)
		return
	}
	t := s.byName(done.Topic)
	c := s.consumers.Get(done.Consumer)
	switch {
	case !t.isCopyOf(link, b.InputID()), done.Queue && c == nil, !done.Queue && !isTimely:
		s.doubt(link)
	case done.Queue:
		c = s.consumers.Edit(c.Consumer)
		isFinished := false
		// A late done could finish a job that a newer snapshot has reopened.
		if isTimely && done.Offset < t.Next {
			isFinished = s.finishCopiedJob(c, b)
		}
		if !isFinished || done.Epoch != c.Run.ID {
			c.MayRepeat = true
		}
		result.touch(c)
	default:
		isRewound := c != nil && c.Next >= done.Offset
		if m.moveCopiedCursor(link, t, done, result) {
			m.copyOtherMarks(link, done, isRewound, result)
		}
	}
}

// moveCopiedCursor sets a cursor of the copy t to a mark's offset, and reports whether it could.
func (m *Machine) moveCopiedCursor(link int, t *Topic, mark *record.Mark, result *Result) bool {
	s := m.topics
	cursor := entry.CopiedConsumer{SourceID: t.Origin.ID, Progress: entry.Progress{Consumer: mark.Consumer, Next: mark.Offset}}
	if c := s.consumers.Get(mark.Consumer); c != nil {
		cursor.Clean = c.Clean
		cursor.Committed = c.Committed.Moved()
	}
	isMoved := m.syncConsumer(link, &cursor, result) == Accepted
	if !isMoved {
		s.doubt(link)
	}
	s.dropRedriven(mark, result)
	return isMoved
}

// copyOtherMarks moves a cursor in the further partitions of a copied done. isRewound says that the source has rewound it since
// the last snapshot. Only then does it go back, or it would repeat a key's old value without the new one.
func (m *Machine) copyOtherMarks(link int, done *record.Mark, isRewound bool, result *Result) {
	s := m.topics
	for other := range done.OtherMarks() {
		t := s.byName(other.Topic)
		if t == nil || !t.isCopyOf(link, t.Origin.ID) {
			// The partition is newer than the last binding, and so has no record before the done's.
			continue
		}
		// The copy has all records before the done's. It may still lack the holes after them.
		other.Offset = min(other.Offset, t.Next)
		switch c := s.consumers.Get(other.Consumer); {
		case c == nil, c.Next < other.Offset:
			m.moveCopiedCursor(link, t, &other, result)
		case c.Next > other.Offset && isRewound:
			m.moveCopiedCursor(link, t, &other, result)
			s.doubt(link) // the source may have rewound only some partitions
		}
	}
}

// finishCopiedJob returns false if the limit on rows forbids the done of b.
func (s *topics) finishCopiedJob(c *Consumer, b *entry.Batch) bool {
	done := *b.Parts[0].Done
	done.Time = record.Millis(b.Timestamp / int64(time.Millisecond))
	p := c.Jobs.Outcome(&done, b.Parts[0].Expected)
	if !c.Jobs.Fits(p, s.JobQuota()) {
		return false
	}
	if j := c.Jobs.Get(done.Offset); j.State == jobs.Dead {
		// The source has redriven the job. A promotion may come before the snapshot that says so.
		s.settleLetters(c, j.Link)
	}
	s.replacePage(c, p)
	c.Dead += uint64(len(p.Rows))
	return true
}
