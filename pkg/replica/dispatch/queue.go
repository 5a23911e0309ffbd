package dispatch

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// queue is the leader's in-memory state of a queue. It has neither a goroutine nor a timer: its receivers do the work.
type queue struct {
	reader

	mu                sync.Mutex        // guards all below; held while records are read, but never across a commit
	state             *machine.Consumer // the replicated state that the slots were last updated to
	slots             []slot            // the open (unfinished) records below q.nextSlotOffset, sorted by offset
	nextSlotOffset    record.Offset
	formerLeasesBelow record.Offset // earlier leaders can have leased only the records below it
	waiting           int
	turn              chan struct{}        // capacity 1; full while one waiting receiver watches the queue on behalf of all
	receivers         map[worker]*receiver // the newest call of each worker
}

// worker identifies a receiver that has a name. It is zero for an unnamed receiver.
type worker struct{ principal, name string }

// slot is an open record that may be handed out.
type slot struct {
	offset     record.Offset
	attempt    uint8     // the number of the current or next delivery attempt
	due        time.Time // the leader does not deliver the record before this time
	pendingDue time.Time // the exact due time of a pending retry; entries have whole seconds

	isRead  bool   // the record was read, and the next two fields are set
	key     uint64 // a hash of its key; 0: it has none
	foreign bool   // it is for another queue only

	lease
}

// lease says which worker holds a record. It is zero if none does.
type lease struct {
	term   uint64 // the term in the worker's receipt
	worker worker
	until  time.Time
	// ending is true if an entry is about to end the attempt. The until field is then the time at which to propose
	// that entry again.
	ending bool
	// isOffer is true until the record is in a response. An offer that expires is no attempt.
	isOffer bool
}

func (l *lease) isHeld(now time.Time) bool { return !l.ending && now.Before(l.until) }

// queue returns the in-memory state of a queue.
func (t *term) queue(name record.Consumer) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.queues.get(name, t.topics)
}

// refresh updates the slots to the queue's newest replicated state, and returns that state. It fails if the queue does
// not have the given epoch; mu is held.
func (q *queue) refresh(t *term, name record.Consumer, epoch uint64) (catalog.ConsumerView, error) {
	r, err := t.lookupInEpoch(name, epoch)
	if err != nil {
		return r, err
	}
	c := r.Consumer
	if q.state == nil || q.state.Epoch != c.Epoch {
		first, err := t.topics.OffsetFrom(r.Topic, t.first)
		if err != nil {
			first = r.Topic.Next // safe fallback: more records than necessary wait for the leases of earlier leaders
		}
		q.slots, q.nextSlotOffset, q.formerLeasesBelow = nil, 0, min(c.OffsetAfterWindow(), first)
	}
	if q.state != c {
		q.state = c
		kept := q.slots[:0]
		for i := range q.slots {
			if o, open := c.Find(q.slots[i].offset); open {
				q.slots[i].syncAttempt(o)
				kept = append(kept, q.slots[i])
			}
		}
		if q.slots = kept; len(kept) == 0 {
			q.slots = nil
		}
	}
	return r, nil
}

// grow adds a slot for the next open record, and reports whether the window has one; mu is held.
func (q *queue) grow(r *catalog.ConsumerView) bool {
	offset, _ := q.state.Unfinished(q.nextSlotOffset, r.Topic.Next)
	if offset >= min(q.state.OffsetAfterWindow(), r.Topic.Next) {
		return false
	}
	o, _ := q.state.Find(offset)
	s := slot{offset: offset}
	s.syncAttempt(o)
	q.slots, q.nextSlotOffset = append(q.slots, s), offset+1
	return true
}

// syncAttempt frees the slot if the state machine has counted its attempt as failed.
func (s *slot) syncAttempt(o entry.Open) {
	if s.attempt == o.Failures+1 {
		return
	}
	if s.due = time.Unix(int64(o.Due), 0); dueOf(s.pendingDue) == o.Due {
		s.due = s.pendingDue
	}
	s.attempt, s.lease, s.pendingDue = o.Failures+1, lease{}, time.Time{}
}

// dueOf returns the first whole Unix second after the given time, or 0 for the zero time.
func dueOf(at time.Time) uint32 {
	if at.IsZero() {
		return 0
	}
	return uint32(at.Unix() + 1)
}

// find returns the slot of an open record in the window; mu is held.
func (q *queue) find(r *catalog.ConsumerView, offset record.Offset) *slot {
	for more := true; more && q.nextSlotOffset <= offset; {
		more = q.grow(r)
	}
	i, _ := slices.BinarySearchFunc(q.slots, offset, func(s slot, offset record.Offset) int { return cmp.Compare(s.offset, offset) })
	return &q.slots[i]
}

// receipt returns the receipt for the current attempt of s; mu is held.
func (q *queue) receipt(s *slot) record.Mark {
	return record.Mark{Consumer: q.state.Consumer, Epoch: q.state.Epoch, Offset: s.offset, Attempt: s.attempt, Term: s.term}
}

// activity returns how many records of c are with workers, and how many receivers wait.
func (q *queue) activity(c *machine.Consumer) (inFlight, waiting int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for i := range q.slots {
		s := &q.slots[i]
		if _, open := c.Find(s.offset); open && s.isHeld(now) && q.state.Epoch == c.Epoch {
			inFlight++
		}
	}
	return inFlight, q.waiting
}
