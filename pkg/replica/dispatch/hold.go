package dispatch

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// The owner of a cursor gets time to reconnect before another stream takes over: ownerGrace after its call has ended,
// and termGrace after a new leader has begun. The epoch fences an owner that returns too late, so these times only
// avoid needless takeovers.
const (
	ownerGrace = 500 * time.Millisecond
	termGrace  = 3 * time.Second
)

// Hold is the right of a stream to deliver the records of a cursor.
type Hold struct {
	Topic   catalog.Topic
	At      record.Mark // its Offset is that of the first record to deliver
	Skipped uint64      // records before At that retention deleted before they were read

	term   *term
	cursor *cursor       // the cursor that the Hold owns or owned; nil unless the Hold is exclusive
	lost   chan struct{} // closed when the Hold ceases to own the cursor
	leave  func()
}

// Hold returns where a stream of the cursor begins: after both the done token and the cursor's own offset. It does not
// commit the token. The caller must call Release.
//
// An exclusive stream waits until the cursor has no owner, and takes it over in a new epoch. A stream whose done token
// has that epoch is the returning owner, and replaces its earlier Hold at once.
func (d *Dispatcher) Hold(ctx context.Context, caller Caller, name record.Consumer, done string, exclusive bool) (*Hold, error) {
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return nil, err
	}
	h := &Hold{term: t, lost: make(chan struct{})}
	if h.leave, err = t.addWaiter(caller); err != nil {
		return nil, err
	}
	if h.At, err = t.resume(ctx, caller, name, done); err == nil && exclusive {
		err = h.acquire(ctx, caller, done != "")
	}
	if err == nil {
		err = h.seekStart()
	}
	if err != nil {
		h.Release()
		return nil, err
	}
	return h, nil
}

// acquire blocks until h owns its cursor. isResuming is true if h.At comes from the caller.
func (h *Hold) acquire(ctx context.Context, caller Caller, isResuming bool) error {
	t, name := h.term, h.At.Consumer
	for {
		r, err := t.lookup(name)
		if err != nil {
			return err
		}
		if r.Consumer == nil || isResuming && r.Consumer.Epoch != h.At.Epoch {
			return refusal(name, machine.Moved)
		}
		isReturningOwner := isResuming && r.Consumer.Term != 0
		if free, at := h.claim(r.Consumer, isReturningOwner); h.cursor == nil {
			if err := t.await(ctx, at, free, r.Moved); err != nil {
				return err
			}
			continue
		}
		if !isReturningOwner {
			if r, err = t.change(ctx, caller, name, Change{Op: entry.TakeOver}); err != nil {
				return err
			}
			h.At.Epoch, h.At.Offset = r.Consumer.Epoch, 0 // a rewind may have come just before
		}
		t.mu.Lock()
		h.cursor.epoch = h.At.Epoch
		t.mu.Unlock()
		return nil
	}
}

// claim makes h the owner of c, or returns the event or the time at which to try again.
func (h *Hold) claim(c *machine.Consumer, isReturningOwner bool) (free <-chan struct{}, at time.Time) {
	t := h.term
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.get(c.Consumer, t.topics)
	if at = cur.releasedAt.Add(ownerGrace); cur.releasedAt.IsZero() && c.Term < t.number {
		at = t.began.Add(termGrace)
	}
	switch {
	case cur.owner != nil && isReturningOwner && cur.epoch == c.Epoch:
		close(cur.owner.lost)
	case cur.owner != nil:
		return cur.owner.lost, time.Time{}
	case !isReturningOwner && c.Term != 0 && time.Now().Before(at):
		return nil, at
	}
	cur.owner, cur.epoch, h.cursor = h, 0, cur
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
	lowest, err := h.term.topics.Lowest(r.Topic)
	_, next := h.term.cursorState(r.Consumer)
	next = max(next, h.At.Offset)
	h.Topic, h.At.Offset = r.Topic, max(next, lowest)
	h.Skipped = uint64(h.At.Offset - next)
	return err
}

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
	h.term.mu.Lock()
	defer h.term.mu.Unlock()
	if cur := h.cursor; cur != nil && cur.owner == h {
		cur.owner, cur.releasedAt = nil, time.Now()
		close(h.lost)
	}
}
