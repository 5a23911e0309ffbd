package throttle

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

const (
	// leastStore is the smallest burst in bytes. It is more than the largest message of either
	// program.
	leastStore = 4 << 20
	// maxAccounts is how many principals are distinguished.
	maxAccounts = 4096
	// idleAfter is how long an account must be unused before it may be forgotten. sweepEvery is
	// the shortest time between two searches for such accounts.
	idleAfter  = time.Minute
	sweepEvery = time.Second
	// tellEvery is the shortest time between two log lines about the same principal, and
	// tellPause between any two.
	tellEvery = time.Minute
	tellPause = time.Second
	// leastAfter is the shortest time after which a client may try again.
	leastAfter = 10 * time.Millisecond
)

// Rates are the limits per second for one principal. 0 means no limit.
type Rates struct {
	Produce  int64 // bytes
	Consume  int64 // bytes
	Requests int   // calls, new streams, and messages on streams
}

// Config is what New needs.
type Config struct {
	Rates
	Namespace  string                // of the metrics
	Logger     hclog.Logger          // nil: quiet
	Registerer prometheus.Registerer // nil: no metrics
}

// Error refuses a call or message above a rate.
type Error struct {
	Limit string        // the setting
	After time.Duration // when the client may try again
}

func (e *Error) Error() string {
	return fmt.Sprintf("this principal exceeds its %s", e.Limit)
}

// Throttle knows what each principal has done recently. It is safe for concurrent use.
type Throttle struct {
	logger  hclog.Logger
	metrics *metrics

	terms atomic.Pointer[terms] // nil: there are no limits; stored under mu

	mu       sync.Mutex
	accounts map[string]*account // at most maxAccounts; guarded by mu
	rest     *account            // shared by the principals above maxAccounts; guarded by mu, nil before the first
	swept    time.Time           // guarded by mu
	told     time.Time           // when the log last named a principal; guarded by mu
}

// terms holds the rates that are in force until the next Set. It has nothing to do with Raft's terms.
type terms struct {
	Rates
	ended chan struct{} // closed when other terms are in force, so that waiting calls check again
}

// account is the state of one principal under one set of rates. A bucket is nil if there is no limit.
type account struct {
	produce, consume, requests *bucket
	ended                      <-chan struct{} // terms.ended

	used time.Time // guarded by Throttle.mu
	told time.Time // guarded by Throttle.mu
}

// New returns a Throttle.
func New(cfg Config) (*Throttle, error) {
	t := &Throttle{logger: cfg.Logger, accounts: make(map[string]*account)}
	if t.logger == nil {
		t.logger = hclog.NewNullLogger()
	}
	t.metrics = newMetrics(cfg.Namespace, t.len)
	t.Set(cfg.Rates)
	return t, t.metrics.register(cfg.Registerer)
}

// Set changes the rates. If a rate stays the same, its earlier use still counts. If it changes,
// it starts anew for every principal, and streams that wait for it check again.
func (t *Throttle) Set(r Rates) {
	t.mu.Lock()
	defer t.mu.Unlock()
	was := t.terms.Load()
	if was == nil && r == (Rates{}) || was != nil && was.Rates == r {
		return
	}
	if r == (Rates{}) {
		t.terms.Store(nil)
		clear(t.accounts)
		t.rest = nil
	} else {
		next := &terms{Rates: r, ended: make(chan struct{})}
		t.terms.Store(next)
		for name, a := range t.accounts {
			t.accounts[name] = next.account(was, a)
		}
		if t.rest != nil {
			t.rest = next.account(was, t.rest)
		}
	}
	if was != nil {
		close(was.ended)
	}
}

// bounds returns the current rates, or the zero Rates if there are none.
func (t *Throttle) bounds() (r Rates) {
	if t == nil {
		return r
	}
	if now := t.terms.Load(); now != nil {
		return now.Rates
	}
	return r
}

// hasReadLimit returns whether reads are limited.
func (t *Throttle) hasReadLimit() bool { return t.bounds().Consume != 0 }

// Call counts a call or a new stream. It returns an *Error if that is above the rate.
func (t *Throttle) Call(principal string) error {
	if t.bounds().Requests == 0 {
		return nil
	}
	return t.take(principal, t.of(principal).requests, 1, requests)
}

// Produce counts n bytes that came with a call. It returns an *Error if that is above the rate.
func (t *Throttle) Produce(principal string, n int) error {
	if t.bounds().Produce == 0 {
		return nil
	}
	return t.take(principal, t.of(principal).produce, n, produce)
}

// Message counts a message of n bytes on a stream and blocks until the stream may process it. Unless maxWait is 0, it
// waits at most maxWait for the debt of earlier messages, plus at most maxWait for the tokens of this message. Without
// the second allowance, small messages would starve large ones. If the wait would be longer, Message returns an
// *Error; if ctx ends, it returns the cause. In both cases the message does not count against the rate that it waited
// for.
func (t *Throttle) Message(ctx context.Context, principal string, n int, maxWait time.Duration) error {
	r := t.bounds()
	if r.Requests != 0 {
		if err := t.wait(ctx, principal, 1, maxWait, requests); err != nil {
			return err
		}
	}
	if r.Produce != 0 {
		return t.wait(ctx, principal, n, maxWait, produce)
	}
	return nil
}

// MayRead checks whether a single call may read. It returns an *Error if the principal's earlier reads exceed its
// rate.
func (t *Throttle) MayRead(principal string) error {
	b := t.reads(principal)
	if b == nil {
		return nil
	}
	now := time.Now()
	d := debt(b.all, now)
	if b.hasWaitingStreams(now) {
		d = min(d, debt(b.ahead, now))
	}
	return t.refuseFor(d, principal, consume)
}

// HasRead counts n bytes that a single call has sent to the principal.
func (t *Throttle) HasRead(principal string, n int) {
	if b := t.reads(principal); b != nil {
		now := time.Now()
		charge(b.all, now, n)
		if b.hasWaitingStreams(now) {
			charge(b.ahead, now, n)
		}
	}
}

// HasStreamed counts n bytes that a stream has sent to the principal.
func (t *Throttle) HasStreamed(principal string, n int) {
	if b := t.reads(principal); b != nil {
		charge(b.all, time.Now(), n)
	}
}

// reads returns the principal's bucket for reading, or nil if there is no limit.
func (t *Throttle) reads(principal string) *bucket {
	if !t.hasReadLimit() {
		return nil
	}
	return t.of(principal).consume
}

// WaitRead blocks a stream until the principal may read, but no longer than maxWait; 0 means no limit. It returns
// whether the principal may read then.
func (t *Throttle) WaitRead(ctx context.Context, principal string, maxWait time.Duration) (may bool, err error) {
	if !t.hasReadLimit() {
		return true, nil
	}
	begun := time.Now()
	for t.hasReadLimit() {
		a := t.of(principal)
		if a.consume == nil {
			break
		}
		d := debt(a.consume.all, time.Now())
		if d <= 0 {
			break
		}
		left := maxWait - time.Since(begun)
		may := maxWait == 0 || d <= left
		if !may {
			d = max(left, 0)
		}
		t.note(principal, consume, waited, d)
		if again, err := t.sleep(ctx, principal, a, consume, d); err != nil || !again {
			return may, err
		}
	}
	return true, nil
}

func (t *Throttle) take(principal string, b *bucket, n int, what limit) error {
	if b == nil { // the rates have changed in between
		return nil
	}
	return t.refuseFor(b.take(n), principal, what)
}

// refuseFor returns an *Error that asks the client to wait for d, or nil if d is not positive.
func (t *Throttle) refuseFor(d time.Duration, principal string, what limit) error {
	if d <= 0 {
		return nil
	}
	t.note(principal, what, refused, 0)
	return &Error{Limit: string(what), After: max(d, leastAfter)}
}

// wait takes n tokens from the principal's bucket for requests or for produced bytes, and blocks until they are
// available. Message describes maxWait.
func (t *Throttle) wait(ctx context.Context, principal string, n int, maxWait time.Duration, what limit) error {
	begun := time.Now()
	for t.terms.Load() != nil {
		a := t.of(principal)
		b := a.bucket(what)
		if b == nil {
			return nil
		}
		now := time.Now()
		before := debt(b.all, now)
		r := reserve(b.all, now, n)
		d := r.DelayFrom(now)
		if d == 0 {
			return nil
		}
		if over := d - min(d-before, maxWait) - (maxWait - now.Sub(begun)); maxWait != 0 && over > 0 {
			r.CancelAt(now)
			return t.refuseFor(over, principal, what)
		}
		t.note(principal, what, waited, d)
		again, err := t.sleep(ctx, principal, a, what, d)
		if err != nil || again {
			r.Cancel()
		}
		if !again {
			return err
		}
	}
	return nil
}

// sleep blocks a stream for d, the delay that the account's bucket requires. If Set replaces that bucket meanwhile,
// sleep returns true early, and the caller has to check again.
func (t *Throttle) sleep(ctx context.Context, principal string, a *account, what limit, d time.Duration) (again bool, err error) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	b := a.bucket(what)
	b.streamWaits(d)
	for {
		select {
		case <-timer.C:
			return false, nil
		case <-a.ended:
			if a = t.of(principal); a.bucket(what) != b {
				return true, nil
			}
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

func (a *account) bucket(what limit) *bucket {
	switch what {
	case produce:
		return a.produce
	case consume:
		return a.consume
	}
	return a.requests
}

// of returns the principal's account. It makes one if there is none.
func (t *Throttle) of(principal string) *account {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	terms := t.terms.Load()
	if terms == nil { // the limits were removed in between
		return new(account)
	}
	a := t.accounts[principal]
	switch {
	case a != nil:
	case len(t.accounts) < maxAccounts || t.sweep(now):
		a = terms.account(nil, nil)
		t.accounts[principal] = a
	default:
		if t.rest == nil {
			t.rest = terms.account(nil, nil)
		}
		a = t.rest
	}
	a.used = now
	return a
}

// sweep forgets idle accounts whose buckets are full, and returns whether there were any. The
// caller holds mu.
func (t *Throttle) sweep(now time.Time) bool {
	if now.Sub(t.swept) < sweepEvery {
		return false
	}
	t.swept = now
	before := len(t.accounts)
	for name, a := range t.accounts {
		if now.Sub(a.used) >= idleAfter && a.produce.isFull(now) && a.consume.isFull(now) && a.requests.isFull(now) {
			delete(t.accounts, name)
		}
	}
	return len(t.accounts) < before
}

func (t *Throttle) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.accounts)
}

// account returns a principal's account under the rates in r. oldAccount is the principal's account under oldTerms.
// Both arguments are nil for a new principal.
func (r *terms) account(oldTerms *terms, oldAccount *account) *account {
	if oldAccount == nil {
		oldTerms, oldAccount = &terms{}, &account{}
	}
	return &account{
		ended: r.ended, used: oldAccount.used, told: oldAccount.told,
		produce:  bucketFor(r.Produce, oldTerms.Produce, oldAccount.produce, leastStore),
		consume:  bucketFor(r.Consume, oldTerms.Consume, oldAccount.consume, leastStore),
		requests: bucketFor(r.Requests, oldTerms.Requests, oldAccount.requests, 0),
	}
}

// note counts that a principal exceeded a limit, and logs its name now and then.
func (t *Throttle) note(principal string, what limit, how outcome, d time.Duration) {
	t.metrics.met(what, how, d)
	now := time.Now()
	t.mu.Lock()
	a := t.accounts[principal] // principals that share an account are not named
	tell := a != nil && now.Sub(a.told) >= tellEvery && now.Sub(t.told) >= tellPause
	if tell {
		a.told, t.told = now, now
	}
	t.mu.Unlock()
	if tell {
		t.logger.Info("a principal exceeds its rate limit", "principal", principal, "limit", string(what))
	}
}
