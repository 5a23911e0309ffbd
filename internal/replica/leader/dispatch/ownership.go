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

// Forever is the patience of a standby that never replaces an owner.
const Forever time.Duration = -1

// Hold is the right of a stream to deliver the records of a cursor.
type Hold struct {
	Cursor *catalog.Cursor
	// Start is the token after which the stream begins, without a record check. It is a topic token for a whole scope.
	Start record.Mark

	// A stream of one partition needs only these.
	Topic   catalog.Topic
	At      record.Mark   // its Offset is that of the first record to deliver; it has no record check
	Skipped uint64        // records before At that retention deleted before they were read
	Clean   record.Offset // the cursor's clean offset, against which the stream checks its reads (K2)

	term    *term
	caller  Caller
	owned   *cursor       // the cursor that the Hold owns or owned; nil unless the Hold is exclusive
	isWhole bool          // guarded by term.mu
	lost    chan struct{} // closed when the Hold ceases to own the cursor
	leave   func()
	endRead func() // nil until the stream may deliver
}

// Hold returns where a stream of the cursor in one partition begins: after both the done token and the cursor's own offset. It does not
// commit the token. The caller must call Release.
//
// An exclusive stream waits until the cursor has no owner, and takes it over in a new epoch. A stream whose done token
// has that epoch is the returning owner, and replaces its earlier Hold at once.
func (d *Dispatcher) Hold(ctx context.Context, caller Caller, name record.Consumer, done string, exclusive bool) (*Hold, error) {
	if exclusive {
		return d.TakeOver(ctx, caller, catalog.CursorScope{Consumer: name}, done, Forever)
	}
	return d.openStream(ctx, caller, catalog.CursorScope{Consumer: name}, done, nil)
}

// TakeOver is an exclusive Hold that also replaces an owner, once records have waited for the given time without a
// commit. With a patience of 0 it replaces any owner at once. A whole scope needs format 6, and also waits for the callers of Next.
func (d *Dispatcher) TakeOver(ctx context.Context, caller Caller, scope catalog.CursorScope, done string, patience time.Duration) (*Hold, error) {
	return d.openStream(ctx, caller, scope, done, &standby{patience: patience})
}

// openStream returns a Hold, which is exclusive if s is not nil.
func (d *Dispatcher) openStream(ctx context.Context, caller Caller, scope catalog.CursorScope, done string, s *standby) (*Hold, error) {
	t, err := d.confirmLeadership(ctx, scope.Consumer)
	// A new leader may only now have applied a growth, which ends ctx. The refused stream must not take partition 0 over.
	if err := cmp.Or(err, context.Cause(ctx)); err != nil {
		return nil, err
	}
	h := &Hold{term: t, caller: caller, lost: make(chan struct{})}
	h.leave, err = t.addWaiter(caller)
	if err != nil {
		return nil, err
	}
	h.Cursor, h.Start, err = t.resume(ctx, caller, scope, done)
	if err == nil && s != nil {
		err = h.acquire(ctx, s, done != "")
	}
	if err == nil {
		// The start is read only now, since the former owner may have committed while this stream waited.
		err = h.seekStart(ctx)
	}
	if err != nil {
		h.Release()
		return nil, err
	}
	h.endRead = t.addReader(h.Cursor)
	return h, nil
}

// standby watches the progress of a cursor's owner. It counts only time that it has watched, so neither an old backlog
// nor a time without a leader counts against the owner.
type standby struct {
	patience  time.Duration
	epoch     uint64
	committed record.Offset
	since     time.Time // from when records have waited at that epoch and sum of offsets; zero: none wait
}

func committedSum(c *catalog.Cursor) (sum record.Offset) {
	for i := range c.Partitions {
		sum += c.Partitions[i].Committed()
	}
	return sum
}

// deadline returns when the owner is to be replaced, or zero.
func (s *standby) deadline(t *term, c *catalog.Cursor) time.Time {
	switch s.patience {
	case Forever:
		return time.Time{}
	case 0:
		return time.Now()
	}
	if !t.hasLag(c) { // an owner cannot commit deleted or unreadable records
		s.since = time.Time{}
		return time.Time{}
	}
	if committed := committedSum(c); s.since.IsZero() || s.epoch != c.Epoch || s.committed != committed {
		s.epoch = c.Epoch
		s.committed = committed
		s.since = time.Now()
		if back := t.began.Add(termGrace); c.First().Term < t.number && s.since.Before(back) {
			// The owner cannot commit before it has found the new leader. A failover must not count against it.
			s.since = back
		}
	}
	return s.since.Add(s.patience)
}

func (t *term) hasLag(c *catalog.Cursor) bool {
	lagOf := t.topics.Consumers.Lag
	if c.IsWhole {
		lagOf = t.topics.Consumers.WholeLag
	}
	for i := range c.Partitions {
		if p := &c.Partitions[i]; p.Committed() < p.ReadEnd() {
			if lag, _ := lagOf(p.State, time.Now()); lag.Records > 0 {
				return true
			}
		}
	}
	return false
}

// acquire blocks until h owns its cursor. isResuming is true if h.Start comes from the caller.
func (h *Hold) acquire(ctx context.Context, s *standby, isResuming bool) error {
	t := h.term
	scope := h.Cursor.CursorScope
	for {
		news := t.watchCursor(scope)
		// A standby must not bring a deleted cursor back.
		c, err := t.completeCursor(ctx, h.caller, scope, false)
		if err != nil {
			return err
		}
		if isResuming && c.Epoch != h.Start.Epoch { // a fenced owner must not return with its old offset
			return refusal(scope.Consumer, machine.Moved)
		}
		// A token with a reader comes from Next, whose caller has never owned the cursor.
		isReturningOwner := isResuming && c.First().Term != 0 && s.patience != 0 && h.Start.Whole.Reader == 0
		other, watchesProgress := h.claim(c, isReturningOwner, s)
		if h.owned == nil {
			if !watchesProgress && s.patience == Forever {
				news = cursorNews{changed: news.moved}
			}
			leave := t.addStandby(scope.Consumer)
			err := t.await(ctx, other.until, other.left, news.changed, news.grew)
			leave()
			if err != nil {
				return err
			}
			continue
		}
		h.Cursor = c
		if !isReturningOwner {
			if err := h.takeOver(ctx, isResuming); err != nil {
				return err
			}
		}
		t.mu.Lock()
		h.owned.epoch = h.Cursor.Epoch
		t.mu.Unlock()
		return nil
	}
}

// takeOver commits a new epoch before any delivery. Otherwise the former owner could still commit (D4).
func (h *Hold) takeOver(ctx context.Context, isResuming bool) error {
	t := h.term
	scope := h.Cursor.CursorScope
	// The new epoch would void the commits that callers of Next have left.
	if err := t.commitPending(ctx, h.Cursor); err != nil {
		return err
	}
	before, err := t.completeCursor(ctx, h.caller, scope, false)
	if err != nil {
		return err
	}
	if _, err := t.change(ctx, h.caller, scope.Consumer, Change{Op: entry.TakeOver, isWhole: scope.IsWhole}); err != nil {
		return err
	}
	if h.Cursor, err = t.completeCursor(ctx, h.caller, scope, false); err != nil {
		return err
	}
	// A rewind may have come just before the takeover, and then only the cursor's own offsets count.
	if !isResuming || before.Epoch != h.Start.Epoch || committedSum(before) != committedSum(h.Cursor) {
		h.Start = h.Cursor.Start()
	}
	h.Start.Epoch = h.Cursor.Epoch
	return nil
}

// claim makes h the owner of c, or returns what it must wait for. watchesProgress says that a commit may end the wait too.
func (h *Hold) claim(c *catalog.Cursor, isReturningOwner bool, s *standby) (_ obstacle, watchesProgress bool) {
	t := h.term
	deadline := s.deadline(t, c)
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.get(c.Consumer, t.topics)
	isDue := !deadline.IsZero() && !time.Now().Before(deadline)
	mayReplace := isReturningOwner || isDue
	if whole := t.cursors.byName[record.Consumer{Topic: record.BaseTopic(c.Topic), Name: c.Name}]; whole != nil && whole != cur {
		if owner := whole.owner; owner != nil && owner.isWhole && !isDue { // it owns this partition too
			return obstacle{deadline, owner.lost}, false
		}
	}
	if c.IsWhole && s.patience != 0 {
		patience := s.patience
		if patience == Forever {
			patience = turnTime
		}
		if other, isBlocked := cur.turn.blocks(c, h.Start.Whole.Reader, patience); isBlocked {
			return other, true
		}
	}
	switch returnsUntil := t.ownerReturnsUntil(cur, c.First()); {
	case cur.owner != nil && mayReplace && (cur.epoch == c.Epoch || cur.epoch != 0 && cur.owner.isWhole != c.IsWhole):
		// Only the owner of the epoch that h has seen is replaced. Otherwise standbys that are due together would replace each
		// other in turn.
		close(cur.owner.lost)
	case cur.owner != nil && isDue: // another standby was first, and is committing its epoch
		return obstacle{time.Now().Add(ownerGrace), cur.owner.lost}, false
	case cur.owner != nil:
		return obstacle{deadline, cur.owner.lost}, false
	case !mayReplace && time.Now().Before(returnsUntil):
		// The owner may be reconnecting, and a takeover would fence it.
		return obstacle{until: returnsUntil}, false
	}
	cur.owner = h
	cur.epoch = 0
	h.owned = cur
	h.isWhole = c.IsWhole
	if isReturningOwner {
		cur.epoch = c.Epoch
	}
	return obstacle{}, false
}

// seekStart moves h to the first record to deliver.
func (h *Hold) seekStart(ctx context.Context) error {
	t := h.term
	c := h.Cursor
	pending, err := t.laterOfPending(ctx, c, c.Start(), c.IsWhole)
	if err != nil {
		return err
	}
	if isAfter(&pending, &h.Start) {
		h.Start = pending
	}
	h.Start.Whole = record.Whole{IsSet: c.IsWhole, Position: h.Start.Whole.Position}
	if c, err = t.cursorInEpoch(ctx, h.caller, c.CursorScope, c.Epoch); err != nil {
		return err
	}
	if err := c.CheckUndone(); err != nil {
		return err
	}
	h.Cursor = c
	first := &c.Partitions[0]
	next := first.Committed()
	if h.Start.Topic == first.Name {
		next = max(next, h.Start.Offset)
	}
	h.Topic = first.Topic
	h.At = record.Mark{Consumer: first.State.Consumer, Epoch: first.State.Epoch}
	h.At.Offset, err = t.topics.Records.ReadableFrom(first.Topic, next)
	h.Skipped = uint64(h.At.Offset - next)
	h.Clean = first.Clean()
	return err
}

// Wait blocks until the stream must end, and returns the reason.
func (h *Hold) Wait(ctx context.Context) error {
	for {
		news := h.term.watchCursor(h.Cursor.CursorScope)
		// This also gives the cursor to a new partition that lacks it, before the stream's tokens need it there.
		_, err := h.term.cursorInEpoch(ctx, h.caller, h.Cursor.CursorScope, h.Cursor.Epoch)
		if err == nil {
			err = h.term.await(ctx, time.Time{}, news.moved, h.lost)
		}
		if err != nil {
			return err
		}
		if wait.IsClosed(h.lost) {
			return refusal(h.Cursor.Consumer, machine.Moved)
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
	if cur := h.owned; cur != nil && cur.owner == h {
		cur.owner = nil
		cur.releasedAt = time.Now()
		close(h.lost)
	}
}
