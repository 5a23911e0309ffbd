package wait

import (
	"context"
	"errors"
	"sync"
)

// ErrClosed is returned by calls that Close ends, and by later ones.
var ErrClosed = errors.New("closed")

var errAbandoned = errors.New("no call waits for the response any more")

// Rounds runs rounds of one kind, one at a time. A goroutine runs them while there are calls;
// Close waits for it.
//
// Invariant: a call gets the result of a round that began after the call. It joins the next round
// and never the current one, whose result may be older than what the caller already knows. So any
// number of concurrent calls need at most two rounds. Rounds does not retry and does not remember results.
type Rounds[T any] struct {
	run    func(ctx context.Context, calls int) (T, error)
	ctx    context.Context //nolint:containedctx // ends with Close
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	mu     sync.Mutex
	next   *round[T] // collects calls and has not begun; nil: there are no calls; guarded by mu
	busy   bool      // the goroutine runs, as it always does while next is set; guarded by mu
	closed bool      // guarded by mu; once it is true, no round begins
}

type round[T any] struct {
	ctx    context.Context //nolint:containedctx // ends when no call waits any more
	cancel context.CancelCauseFunc
	calls  int           // calls that still wait; guarded by Rounds.mu
	done   chan struct{} // closed once result and err are final
	result T
	err    error
}

// NewRounds returns a Rounds. The given function does the work of one round, and receives the number of calls that share the
// round. Its context ends when all of these calls have given up, or at Close.
func NewRounds[T any](run func(ctx context.Context, calls int) (T, error)) *Rounds[T] {
	g := &Rounds[T]{run: run}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	return g
}

// Do returns the result of a round that begins after this call. It blocks until then, or until
// ctx ends.
func (g *Rounds[T]) Do(ctx context.Context) (result T, err error) {
	r, err := g.join()
	if err != nil {
		return result, err
	}
	select {
	case <-r.done:
		return r.result, r.err
	case <-ctx.Done():
		g.leave(r)
		return result, context.Cause(ctx)
	}
}

func (g *Rounds[T]) join() (*round[T], error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil, ErrClosed
	}
	if g.next == nil {
		g.next = &round[T]{done: make(chan struct{})}
		g.next.ctx, g.next.cancel = context.WithCancelCause(g.ctx)
	}
	if !g.busy {
		g.busy = true
		g.wg.Go(g.loop)
	}
	g.next.calls++
	return g.next, nil
}

// leave removes a call from its round. If it was the last call, it ends the round.
func (g *Rounds[T]) leave(r *round[T]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r.calls--
	// One caller's cancellation must not fail the others in its round.
	if r.calls > 0 {
		return
	}
	r.cancel(errAbandoned)
	if g.next == r {
		g.next = nil // later calls get a new round
	}
}

// loop runs rounds until there are no more calls.
func (g *Rounds[T]) loop() {
	for {
		g.mu.Lock()
		r := g.next
		g.next = nil // it begins, so no more calls may join
		if r == nil {
			// Clear it under the lock that found no round, or a call could join one that no goroutine runs.
			g.busy = false
			g.mu.Unlock()
			return
		}
		calls := r.calls
		g.mu.Unlock()
		r.err = context.Cause(r.ctx)
		if r.err == nil {
			r.result, r.err = g.run(r.ctx, calls)
		}
		r.cancel(nil)
		close(r.done)
	}
}

// Close ends all rounds and waits for the goroutine. Calling it again is harmless.
func (g *Rounds[T]) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.cancel(ErrClosed)
	g.wg.Wait()
}
