package faultfs

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/logd-io/logd/internal/base/wait"
)

// Predicate reports whether a rule applies to an operation. Predicates can be combined. A counting predicate, such as
// Nth, is called once for each operation that reaches it.
type Predicate func(Op) bool

// Action decides what happens to an operation. If n ≥ 0, a write stops after n bytes. If n < 0
// and err is nil, the operation takes place.
type Action func(Op) (n int, err error)

// Rule applies an action to the operations that match a predicate.
type Rule struct {
	when Predicate
	then Action
}

// When returns a Rule.
func When(p Predicate, then Action) Rule { return Rule{p, then} }

// Is matches operations of these kinds.
func Is(kinds ...Kind) Predicate {
	return func(op Op) bool { return slices.Contains(kinds, op.Kind) }
}

// Name matches operations on files whose base name matches the pattern, as in path.Match.
func Name(pattern string) Predicate {
	return func(op Op) bool { return isMatch(pattern, op.Path) }
}

// All matches if each of ps does. It stops at the first that does not, so All(Is(Sync), Nth(3))
// is the third sync.
func All(ps ...Predicate) Predicate {
	return func(op Op) bool {
		for _, p := range ps {
			if !p(op) {
				return false
			}
		}
		return true
	}
}

// Any matches if one of ps does.
func Any(ps ...Predicate) Predicate {
	return func(op Op) bool { return slices.ContainsFunc(ps, func(p Predicate) bool { return p(op) }) }
}

// Not matches if p does not.
func Not(p Predicate) Predicate { return func(op Op) bool { return !p(op) } }

// Nth matches the nth operation that reaches it, counted from 1.
func Nth(n int64) Predicate {
	var seen atomic.Int64
	return func(Op) bool { return seen.Add(1) == n }
}

// From matches the nth operation that reaches it and all after it.
func From(n int64) Predicate {
	var seen atomic.Int64
	return func(Op) bool { return seen.Add(1) >= n }
}

// Switch is a predicate that matches while it is on. The zero value is off.
type Switch struct{ on atomic.Bool }

// Set turns the switch on or off.
func (s *Switch) Set(on bool) { s.on.Store(on) }

// On is a Predicate that matches while the switch is on.
func (s *Switch) On(Op) bool { return s.on.Load() }

// Fail makes the operation fail with err, for example syscall.ENOSPC or syscall.EIO.
func Fail(err error) Action { return func(Op) (int, error) { return 0, err } }

// Short makes a write stop after n bytes and return err, which may be nil.
func Short(n int, err error) Action { return func(Op) (int, error) { return n, err } }

// Hang makes operations block until Release. Then they take place, or fail with the error given
// to Release.
type Hang struct {
	once    sync.Once
	release chan struct{} // closed by Release
	entered chan struct{} // holds a token after an operation has begun to hang
	err     error         // set before release is closed
}

// NewHang returns a Hang that is not released.
func NewHang() *Hang {
	// Capacity 1: a test that waits for a hang waits for the first one.
	return &Hang{release: make(chan struct{}), entered: make(chan struct{}, 1)}
}

// Act is an Action that blocks until Release is called.
func (h *Hang) Act(Op) (int, error) {
	wait.Wake(h.entered)
	<-h.release
	if h.err != nil {
		return 0, h.err
	}
	return -1, nil
}

// Entered returns a channel that receives a value when an operation hangs.
func (h *Hang) Entered() <-chan struct{} { return h.entered }

// Release lets the hanging operations and all later ones continue.
func (h *Hang) Release(err error) {
	h.once.Do(func() {
		h.err = err
		close(h.release)
	})
}
