// Package membudget bounds the memory that clients can make a node or a proxy use. Code reserves bytes before it reads a
// request or fetches a response, and waits or refuses the call if they are not free. DESIGN.md has the rules.
package membudget

import (
	"container/list"
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/pkg/apierr"
)

// Use is a purpose of memory. Each has a limit of its own, so that unread streams block no other call. A call that
// holds memory waits only for a later use, which rules out a deadlock.
type Use int8

// The uses, in the order in which a call needs them.
const (
	Calls     Use = iota // open connections and calls, with their small messages
	Windows              // request bytes that flow control lets a client send before they have a reservation
	Requests             // requests that are being read or handled
	Expansion            // the records of Kafka's batches, from their decompression until their outcome
	Responses            // responses to unary calls that are being fetched, or that their client has not read yet
	Streams              // the unread records of streams, whose clients may be busy for long
	Encoding             // the JSON or compressed form of a response
	Copies               // the encoded form of a stream's message, if it has to last until the client reads
	useCount
)

var uses = [useCount]struct {
	name    string
	eighths int // the limit, as a part of the budget
}{{"calls", 6}, {"windows", 2}, {"requests", 2}, {"expansion", 2}, {"responses", 3}, {"streams", 4}, {"encoding", 1}, {"copies", 1}}

// Estimates for Calls. They are mostly goroutine stacks.
const (
	CallBytes        = 16 << 10
	ProxiedCallBytes = 2 * CallBytes // includes the call to a node
	ConnBytes        = 24 << 10
	// SmallBytes is the size up to which CallBytes covers a message.
	SmallBytes = 4 << 10
)

// Budget is the memory for all clients of a process. A nil *Budget has no limit.
type Budget struct {
	limit     int
	onRefusal func()
	lastConn  atomic.Uint64

	mu    sync.Mutex
	total int            // guarded by mu
	pools [useCount]pool // guarded by mu
}

// pool is the memory of one use.
type pool struct {
	limit, used int
	isPassable  bool                     // modest reservations pass its waiters
	held        map[string]int           // by owner; has no zeros
	queues      map[string]*list.Element // the element of turns for each owner that waits
	turns       list.List                // of *list.List, which has one owner's *waiter values, oldest first
	waiting     int
	refused     uint64
}

// waiter is a call of Reservation.Wait.
type waiter struct {
	owner   string
	n       int
	granted chan struct{}
}

// New returns a budget of limit bytes, or nil if limit is 0. It calls onRefusal, which may be nil, for each refused call.
func New(limit int, onRefusal func()) *Budget {
	if limit == 0 {
		return nil
	}
	b := &Budget{limit: limit, onRefusal: onRefusal}
	for use := range b.pools {
		p := &b.pools[use]
		p.limit = limit / 8 * uses[use].eighths
		p.isPassable = Use(use) == Requests || Use(use) == Expansion
		p.held = map[string]int{}
		p.queues = map[string]*list.Element{}
	}
	return b
}

// fits returns whether n more bytes are free. The last eighth of the budget is for small calls. An empty pool takes any
// size, so that every message gets its turn under any limit. mu is held, as for all unexported methods.
func (b *Budget) fits(use Use, n int) bool {
	p := &b.pools[use]
	limit := b.limit
	if use != Calls {
		limit -= limit / 8
	}
	return p.isEmptyFor(n) || p.used+n <= p.limit && b.total+n <= limit
}

// isEmptyFor returns whether the pool counts as empty for n bytes. Long polls and modest requests may never leave it
// all at once, so a huge reservation does not wait for the last quarter.
func (p *pool) isEmptyFor(n int) bool {
	return p.used == 0 || p.isPassable && n > p.limit/2 && p.used <= p.limit/4
}

// isFair returns whether owner may have n more bytes. It may hold as much as is free, so there is always memory for
// another owner.
func (p *pool) isFair(owner string, n int) bool {
	held := p.held[owner]
	return held == 0 || held+n <= p.limit-p.used || p.isEmptyFor(n)
}

// next returns the element of turns whose first waiter is the next to get memory, or nil.
func (p *pool) next() (*list.Element, *waiter) {
	for turn := p.turns.Front(); turn != nil; turn = turn.Next() {
		if w := turn.Value.(*list.List).Front().Value.(*waiter); p.isFair(w.owner, w.n) {
			return turn, w
		}
	}
	return nil, nil
}

// canTake returns whether owner can have n more bytes without passing a waiter.
func (b *Budget) canTake(use Use, owner string, n int) bool {
	p := &b.pools[use]
	isModest := p.isPassable && 0 < n && n < p.limit/128
	fitsOverdraft := p.used+n <= p.limit+p.limit/4 && b.total+n <= b.limit
	if isModest && fitsOverdraft && p.held[owner] < p.limit/8 {
		return true // a modest request passes large ones, which may be slow or many
	}
	_, w := p.next()
	// If new calls could pass waiters, a large reservation would never find enough free memory.
	passesNobody := w == nil && p.queues[owner] == nil
	return passesNobody && p.isFair(owner, n) && b.fits(use, n)
}

// hasSpare returns whether most of the memory would still be free with n more bytes in use.
func (b *Budget) hasSpare(use Use, n int) bool {
	p := &b.pools[use]
	return p.waiting == 0 && p.used+n <= p.limit/4 && b.total+n <= b.limit/2
}

// add counts n bytes, or releases them if n is negative.
func (b *Budget) add(use Use, owner string, n int) {
	p := &b.pools[use]
	p.used += n
	b.total += n
	if owner != "" && use >= Requests { // the limits on calls share out the other uses
		p.held[owner] += n
		if p.held[owner] == 0 {
			// Each anonymous connection is an owner, so the map would grow without bound.
			delete(p.held, owner)
		}
	}
	if n < 0 {
		b.grant()
	}
}

// grant gives free memory to waiters. Their owners take turns. Later uses go first, since their calls end sooner.
func (b *Budget) grant() {
	for use := useCount - 1; use >= Requests; use-- {
		p := &b.pools[use]
		for turn, w := p.next(); w != nil && b.fits(use, w.n); turn, w = p.next() {
			p.turns.MoveToBack(turn)
			p.dequeue(turn.Value.(*list.List).Front())
			b.add(use, w.owner, w.n)
			close(w.granted)
		}
	}
}

func (p *pool) enqueue(w *waiter) *list.Element {
	if p.queues[w.owner] == nil {
		p.queues[w.owner] = p.turns.PushBack(list.New())
	}
	p.waiting++
	return p.queues[w.owner].Value.(*list.List).PushBack(w)
}

func (p *pool) dequeue(e *list.Element) {
	owner := e.Value.(*waiter).owner
	queue := p.queues[owner].Value.(*list.List)
	queue.Remove(e)
	if queue.Len() == 0 {
		p.turns.Remove(p.queues[owner])
		delete(p.queues, owner)
	}
	p.waiting--
}

// Account is one owner's access to a budget. A nil *Account has no limit.
type Account struct {
	budget  *Budget
	owner   string
	waiting atomic.Int32
}

// For returns the account of a client identity. The empty name stands for all clients, and may use the whole budget.
func (b *Budget) For(name string) *Account {
	if b == nil {
		return nil
	}
	return &Account{budget: b, owner: name}
}

// ForConn is like For, but a connection without an identity is an owner of its own. One frozen program then cannot
// block the others that share its proxy.
func (b *Budget) ForConn(name string) *Account {
	if b != nil && name == "" {
		name = " " + strconv.FormatUint(b.lastConn.Add(1), 36) // no identity has a space
	}
	return b.For(name)
}

type accountKey struct{}

// NewContext returns a context whose calls reserve from a.
func NewContext(ctx context.Context, a *Account) context.Context {
	return context.WithValue(ctx, accountKey{}, a)
}

// From returns the account of a call, which may be nil.
func From(ctx context.Context) *Account {
	a, _ := ctx.Value(accountKey{}).(*Account)
	return a
}

// IsShort returns whether calls wait for memory of that use, or the next one would have to. The owner should then
// release what it can fetch again.
func (a *Account) IsShort(use Use) bool {
	if a == nil {
		return false
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	return !a.budget.canTake(use, a.owner, 0)
}

// IsWaiting returns whether a reservation made from a waits for memory.
func (a *Account) IsWaiting() bool { return a != nil && a.waiting.Load() > 0 }

// HasSpare returns whether the owner may keep a reservation that it does not use now.
func (a *Account) HasSpare(use Use) bool {
	if a == nil {
		return true
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	return a.budget.hasSpare(use, 0)
}

// refuse counts a refusal, and returns its error.
func (a *Account) refuse(use Use) error {
	b := a.budget
	b.mu.Lock()
	b.pools[use].refused++
	b.mu.Unlock()
	if b.onRefusal != nil {
		b.onRefusal()
	}
	return apierr.Overloaded{RetryAfter: 250 * time.Millisecond, Why: fmt.Sprintf(
		"no memory is free for more %s within limits.memory (%s): make fewer calls at once, or give the process more memory",
		uses[use].name, syntax.Size(uint64(b.limit)))}
}
