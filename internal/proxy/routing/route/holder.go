package route

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/logd-io/logd/internal/wire/record"
)

// Holder holds the newest Table. The zero Holder is ready to use, with an empty
// table.
type Holder struct {
	mu sync.Mutex // held by Publish
	p  atomic.Pointer[Table]

	position atomic.Uint64 // it changes too often to be part of a table
}

// Position returns a position that the log has reached. It may be some seconds old.
func (h *Holder) Position() record.Position { return record.Position(h.position.Load()) }

// SetPosition sets the result of Position. The control loop alone calls it.
func (h *Holder) SetPosition(position record.Position) { h.position.Store(uint64(position)) }

// Load returns the newest table, never nil.
//
// To wait for a change, load a table, check it, and only then wait for its Superseded. That way no table
// published in between is missed.
func (h *Holder) Load() *Table {
	for {
		if t := h.p.Load(); t != nil {
			return t
		}
		h.p.CompareAndSwap(nil, New(Spec{}))
	}
}

// Publish makes t the newest table, and then closes the Superseded channel of the previous one. Only the control loop
// calls it. A table is published once.
func (h *Holder) Publish(t *Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.Load()
	if old == t {
		return
	}
	// A table without a leader continues the tenure: calls at the last leader may still succeed.
	t.tenure = old.tenure
	if t.Leader != nil && (old.tenure == nil || old.tenure.leader != t.Leader.ID()) {
		t.tenure = &tenure{leader: t.Leader.ID()}
		t.tenure.ctx, t.tenure.end = context.WithCancel(context.Background())
	}
	// The table is stored before waiters wake, or they would load the old one again.
	h.p.Store(t)
	close(old.superseded)
	if old.tenure != nil && old.tenure != t.tenure {
		old.tenure.end()
	}
}
