// Package duplicate detects a second process with this node's id, and decides which of the two ends.
//
// Two processes have the same node id if a data directory was copied, or if a node has moved and
// its old process still runs. Two votes under one id can lose records, so one of the processes
// ends: the one with the weaker hold on the id. Both compare the same two holds. A hold never
// becomes weaker, and it does not change once its process has yielded. So the two processes
// cannot both find that they are the weaker one.
package duplicate

import (
	"cmp"
	"sync"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// hold is the strength of one process's claim to its node's id. It is safe for concurrent use.
type hold struct {
	process string              // distinguishes this process from the other one
	measure func() *nodev1.Hold // returns the current hold, with Settled unset

	mu      sync.Mutex
	current *nodev1.Hold // the value is immutable; guarded by mu
	settled bool         // as in nodev1.Hold; guarded by mu
	yielded bool         // this process gives way to another one; guarded by mu
}

// report returns the hold, for another process to compare with.
func (h *hold) report() *nodev1.Hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.renew()
}

// renew updates and returns the hold. The caller holds mu.
func (h *hold) renew() *nodev1.Hold {
	if h.yielded {
		// If the hold kept growing, the other process could find it stronger, and both would end.
		return h.current
	}
	next := h.measure()
	next.Settled = h.settled
	if old := h.current; cmp.Or(cmp.Compare(old.GetTerm(), next.GetTerm()), cmp.Compare(old.GetIndex(), next.GetIndex())) > 0 {
		// The measure falls to 0 when the node stops being ready. The other process may have yielded to the old value.
		next.Term = old.GetTerm()
		next.Index = old.GetIndex()
	}
	h.current = next
	return next
}

// settle notes that no other process was found at the addresses where this node was known.
func (h *hold) settle() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.settled = true
}

// hasToYield returns whether this process has to end because the other one has the stronger hold.
// Once it is true, it stays true.
func (h *hold) hasToYield(other *nodev1.Hold, process string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if own := h.renew(); isStronger(other, own, h.process, process) {
		h.yielded = true
	}
	return h.yielded
}

// isStronger returns whether other is the stronger hold. If the holds are equal, the ids of the
// processes decide.
func isStronger(other, own *nodev1.Hold, ownProcess, otherProcess string) bool {
	return cmp.Or(
		cmp.Compare(other.GetTerm(), own.GetTerm()), cmp.Compare(other.GetIndex(), own.GetIndex()),
		cmp.Compare(boolToInt(other.GetSettled()), boolToInt(own.GetSettled())), cmp.Compare(other.GetAge(), own.GetAge()),
		cmp.Compare(ownProcess, otherProcess),
	) > 0
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
