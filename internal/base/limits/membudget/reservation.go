package membudget

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/base/wait"
)

// MaxWait is the longest that a unary call waits for memory.
const MaxWait = 10 * time.Second

// Reservation is a number of bytes that an account holds. Each method sets its whole size. It is not safe for concurrent
// use, and only one copy may be released. The zero value belongs to no budget, and can have any size.
type Reservation struct {
	account *Account
	n       int
	use     Use
}

// Reserve returns an empty reservation.
func (a *Account) Reserve(use Use) Reservation { return Reservation{account: a, use: use} }

// Size returns the reserved bytes.
func (r *Reservation) Size() int { return r.n }

// Use returns the purpose of the bytes.
func (r *Reservation) Use() Use { return r.use }

// Release makes r empty.
func (r *Reservation) Release() { r.Set(0) }

// Set changes the size whatever the limit. It is for shrinking, and for memory that is in use already.
func (r *Reservation) Set(n int) { r.resize(n, func(*Budget) bool { return true }) }

// Try changes the size if the memory is free, and returns whether it was.
func (r *Reservation) Try(n int) bool {
	return r.resize(n, func(b *Budget) bool {
		isAlone := r.n > 0 && b.pools[r.use].used == r.n && r.use == Requests // as if the pool were empty: see fits
		return isAlone || b.canTake(r.use, r.account.owner, n-r.n)
	})
}

// TrySpare is Try for memory that may stay unused for long, and that the caller can do without. It succeeds only while
// most memory is free.
func (r *Reservation) TrySpare(n int) bool {
	return r.resize(n, func(b *Budget) bool { return b.hasSpare(r.use, n-r.n) })
}

// Require is Try for a call that cannot wait. Its error is OVERLOADED.
func (r *Reservation) Require(n int) error {
	if r.Try(n) {
		return nil
	}
	return r.account.refuse(r.use)
}

// resize changes the size, unless r would grow and canGrow says no. canGrow runs under the budget's lock.
func (r *Reservation) resize(n int, canGrow func(*Budget) bool) bool {
	if r.account != nil && n != r.n {
		b := r.account.budget
		b.mu.Lock()
		defer b.mu.Unlock()
		if n > r.n && !canGrow(b) {
			return false
		}
		b.add(r.use, r.account.owner, n-r.n)
	}
	r.n = n
	return true
}

// Wait blocks until r has n bytes, or returns the cause of ctx. It releases r before it blocks: callers that each kept
// a part could wait for each other. Calls and Windows cannot be waited for.
func (r *Reservation) Wait(ctx context.Context, n int) error {
	if r.Try(n) {
		return nil
	}
	r.Release()
	r.account.waiting.Add(1)
	defer r.account.waiting.Add(-1)
	b := r.account.budget
	w := &waiter{r.account.owner, n, make(chan struct{})}
	b.mu.Lock()
	queued := b.pools[r.use].enqueue(w)
	// Memory may have become free since Try, and no later release need come to grant it.
	b.grant()
	b.mu.Unlock()
	select {
	case <-w.granted:
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// The grant may have raced with the end of ctx. Its bytes are counted, and would leak unless r takes them.
	if wait.IsClosed(w.granted) {
		r.n = n
		return nil
	}
	b.pools[r.use].dequeue(queued)
	// This waiter may have kept smaller ones behind it waiting.
	b.grant()
	return context.Cause(ctx)
}

// WaitBriefly is Wait for a unary call. It returns OVERLOADED after MaxWait, or sooner so that the call keeps a fifth of
// its time for the work.
func (r *Reservation) WaitBriefly(ctx context.Context, n int) error {
	if r.Try(n) {
		return nil
	}
	timeout := MaxWait
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/5*4)
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := r.Wait(bounded, n); err == nil || errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	return r.account.refuse(r.use)
}

// Share returns buf, which is from buffers.Pool, as a buffer that many streams can send. It counts once towards
// Streams, until its last reference is freed.
func (a *Account) Share(buf *[]byte) mem.Buffer {
	if a == nil || cap(*buf) < buffers.MinPooled {
		return mem.NewBuffer(buf, &buffers.Pool)
	}
	r := a.Reserve(Streams)
	r.Set(cap(*buf))
	return mem.NewBuffer(buf, (*sharedPool)(a))
}

// sharedPool takes back the buffers of Account.Share.
type sharedPool Account

func (*sharedPool) Get(n int) *[]byte { return buffers.Pool.Get(n) }

func (p *sharedPool) Put(buf *[]byte) {
	r := Reservation{(*Account)(p), cap(*buf), Streams}
	buffers.Pool.Put(buf)
	r.Release()
}
