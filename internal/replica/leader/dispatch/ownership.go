package dispatch

import (
	"cmp"
	"context"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// The owner of a cursor gets time to reconnect before another stream takes over: ownerGrace after its call has ended,
// and termGrace after a new leader has begun. The epoch fences an owner that returns too late, so these times only
// avoid needless takeovers.
const (
	ownerGrace = 500 * time.Millisecond
	termGrace  = 3 * time.Second
)

// forever is the patience of a standby that never replaces an owner.
const forever time.Duration = -1

// Hold is the right of a stream to deliver the records of a cursor.
type Hold struct {
	Topic   catalog.Topic
	At      record.Mark   // its Offset is that of the first record to deliver; it has no record check
	Skipped uint64        // records before At that retention deleted before they were read
	Clean   record.Offset // the cursor's clean offset, against which the stream checks its reads (K2)

	term    *term
	cursor  *cursor       // the cursor that the Hold owns or owned; nil unless the Hold is exclusive
	lost    chan struct{} // closed when the Hold ceases to own the cursor
	leave   func()
	endRead func() // nil until the stream may deliver
}

// Hold returns where a stream of the cursor begins: after both the done token and the cursor's own offset. It does not
// commit the token. The caller must call Release.
//
// An exclusive stream waits until the cursor has no owner, and takes it over in a new epoch. A stream whose done token
// has that epoch is the returning owner, and replaces its earlier Hold at once.
func (d *Dispatcher) Hold(ctx context.Context, caller Caller, name record.Consumer, done string, exclusive bool) (*Hold, error) {
	if exclusive {
		return d.TakeOver(ctx, caller, name, done, forever)
	}
	return d.openStream(ctx, caller, name, done, nil)
}

// TakeOver is an exclusive Hold that also replaces an owner, once records have waited for the given time without a
// commit. With a patience of 0 it replaces any owner at once.
func (d *Dispatcher) TakeOver(ctx context.Context, caller Caller, name record.Consumer, done string, patience time.Duration) (*Hold, error) {
	return d.openStream(ctx, caller, name, done, &standby{patience: patience})
}

// openStream returns a Hold, which is exclusive if s is not nil.
func (d *Dispatcher) openStream(ctx context.Context, caller Caller, name record.Consumer, done string, s *standby) (*Hold, error) {
	t, err := d.confirmLeadership(ctx, name)
	// A new leader may only now have applied a growth, which ends ctx. The refused stream must not take partition 0 over.
	if err := cmp.Or(err, context.Cause(ctx)); err != nil {
		return nil, err
	}
	h := &Hold{term: t, lost: make(chan struct{})}
	h.leave, err = t.addWaiter(caller)
	if err != nil {
		return nil, err
	}
	h.At, err = t.resume(ctx, caller, name, done)
	if err == nil && s != nil {
		err = h.acquire(ctx, caller, s, done != "")
	}
	if err == nil {
		// The start is read only now, since the former owner may have committed while this stream waited.
		err = h.seekStart()
	}
	if err != nil {
		h.Release()
		return nil, err
	}
	h.endRead = t.addReader(h.At)
	return h, nil
}

// standby watches the progress of a cursor's owner. It counts only time that it has watched, so neither an old backlog
// nor a time without a leader counts against the owner.
type standby struct {
	patience time.Duration
	epoch    uint64
	next     record.Offset
	since    time.Time // from when records have waited at that epoch and offset; zero: none wait
}

// watch returns when the owner is to be replaced, or zero, and the events that may change that.
func (s *standby) watch(t *term, r *catalog.ConsumerView) (deadline time.Time, changed, grew <-chan struct{}) {
	switch s.patience {
	case forever:
		return time.Time{}, r.Moved, nil
	case 0:
		return time.Now(), r.Moved, nil
	}
	c := r.Consumer
	if lag, _ := t.topics.Consumers.Lag(c, time.Now()); lag.Records == 0 { // an owner cannot commit deleted or unreadable records
		s.since = time.Time{}
		return time.Time{}, r.Changed, r.Grew
	}
	if s.since.IsZero() || s.epoch != c.Epoch || s.next != c.Next {
		s.epoch = c.Epoch
		s.next = c.Next
		s.since = time.Now()
		if back := t.began.Add(termGrace); c.Term < t.number && s.since.Before(back) {
			// The owner cannot commit before it has found the new leader. A failover must not count against it.
			s.since = back
		}
	}
	return s.since.Add(s.patience), r.Changed, nil
}

// acquire blocks until h owns its cursor. isResuming is true if h.At comes from the caller.
func (h *Hold) acquire(ctx context.Context, caller Caller, s *standby, isResuming bool) error {
	t := h.term
	name := h.At.Consumer
	for {
		r, err := t.lookup(name)
		if err != nil {
			return err
		}
		if r.Consumer == nil || isResuming && r.Consumer.Epoch != h.At.Epoch {
			// A fenced owner must not return with its old offset, and a standby must not bring a deleted cursor back.
			return refusal(name, machine.Moved)
		}
		isReturningOwner := isResuming && r.Consumer.Term != 0 && s.patience != 0
		deadline, changed, grew := s.watch(t, &r)
		free, at := h.claim(r.Consumer, isReturningOwner, deadline)
		if h.cursor == nil {
			if err := t.await(ctx, at, free, changed, grew); err != nil {
				return err
			}
			continue
		}
		if !isReturningOwner {
			// The new epoch is committed before any delivery. Otherwise the former owner could still commit (D4).
			r, err = t.change(ctx, caller, name, Change{Op: entry.TakeOver})
			if err != nil {
				return err
			}
			// A rewind may have come just before the takeover, so only the cursor's own offset counts.
			h.At.Epoch = r.Consumer.Epoch
			h.At.Offset = 0
		}
		t.mu.Lock()
		h.cursor.epoch = h.At.Epoch
		t.mu.Unlock()
		return nil
	}
}

// claim makes h the owner of c, or returns the event or the time at which to try again. From the deadline on, unless
// it is zero, h replaces the owner of c's epoch.
func (h *Hold) claim(c *machine.Consumer, isReturningOwner bool, deadline time.Time) (free <-chan struct{}, at time.Time) {
	t := h.term
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.get(c.Consumer, t.topics)
	at = cur.releasedAt.Add(ownerGrace)
	if cur.releasedAt.IsZero() && c.Term < t.number {
		at = t.began.Add(termGrace)
	}
	isDue := !deadline.IsZero() && !time.Now().Before(deadline)
	mayReplace := isReturningOwner || isDue
	switch {
	case cur.owner != nil && mayReplace && cur.epoch == c.Epoch:
		// Only the owner of the epoch that h has seen is replaced. Otherwise standbys that are due together would replace each
		// other in turn.
		close(cur.owner.lost)
	case cur.owner != nil && isDue: // another standby was first, and is committing its epoch
		return cur.owner.lost, time.Now().Add(ownerGrace)
	case cur.owner != nil:
		return cur.owner.lost, deadline
	case !mayReplace && c.Term != 0 && time.Now().Before(at):
		// The owner may be reconnecting, and a takeover would fence it.
		return nil, at
	}
	cur.owner = h
	cur.epoch = 0
	h.cursor = cur
	if isReturningOwner {
		cur.epoch = c.Epoch
	}
	return nil, time.Time{}
}

// seekStart moves h to the first record to deliver.
func (h *Hold) seekStart() error {
	r, err := h.term.lookupInEpoch(h.At.Consumer, h.At.Epoch)
	if err != nil {
		return err
	}
	_, next := h.term.cursorState(r.Consumer)
	next = max(next, h.At.Offset)
	h.Topic = r.Topic
	h.At.Offset, err = h.term.topics.Records.ReadableFrom(r.Topic, next)
	h.Skipped = uint64(h.At.Offset - next)
	h.Clean = cleanOf(r.Consumer, new(h.term.topics.KeysOf(r.Topic.ID)))
	return err
}

// HasChecks returns true: every stream's tokens carry record checks. See record.CheckOf.
func (*Hold) HasChecks() bool { return true }

// AwaitChecks returns nil at once, since HasChecks is always true.
func (*Hold) AwaitChecks(context.Context) error { return nil }

// Wait blocks until the stream must end, and returns the reason.
func (h *Hold) Wait(ctx context.Context) error {
	for {
		r, err := h.term.lookupInEpoch(h.At.Consumer, h.At.Epoch)
		if err == nil {
			err = h.term.await(ctx, time.Time{}, r.Moved, h.lost)
		}
		if err != nil {
			return err
		}
		if wait.IsClosed(h.lost) {
			return refusal(h.At.Consumer, machine.Moved)
		}
	}
}

// Release ends the Hold, so that another stream may take the cursor over. The caller calls it once.
func (h *Hold) Release() {
	h.leave()
	if h.endRead != nil {
		h.endRead()
	}
	h.term.mu.Lock()
	defer h.term.mu.Unlock()
	// A Hold that was replaced must not free the cursor of its successor.
	if cur := h.cursor; cur != nil && cur.owner == h {
		cur.owner = nil
		cur.releasedAt = time.Now()
		close(h.lost)
	}
}
