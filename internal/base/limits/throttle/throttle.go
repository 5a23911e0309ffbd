package throttle

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

const (
	// minBurstBytes is the smallest burst in bytes. Only the batch of a Kafka client can be larger, and its excess
	// becomes a debt.
	minBurstBytes = 4 << 20
	// maxAccounts is how many principals are distinguished.
	maxAccounts = 4096
	// idleAfter is how long an account must be unused before it may be forgotten. sweepInterval is
	// the shortest time between two searches for such accounts.
	idleAfter     = time.Minute
	sweepInterval = time.Second
	// principalLogInterval is the shortest time between two log lines about the same principal, and
	// logInterval between any two.
	principalLogInterval = time.Minute
	logInterval          = time.Second
	// minRetryAfter is the shortest time after which a client may try again.
	minRetryAfter = 10 * time.Millisecond
)

// Config is what New needs.
type Config struct {
	Rates
	Namespace  string                // the prefix of the metrics' names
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

	current atomic.Pointer[rateSet] // nil: there are no limits; stored under mu

	mu         sync.Mutex
	accounts   map[string]*account // at most maxAccounts; guarded by mu
	overflow   map[scope]*account  // shared by the principals above maxAccounts that have the same rule; guarded by mu
	lastSweep  time.Time           // guarded by mu
	lastLogged time.Time           // when the log last named a principal; guarded by mu
}

// rateSet holds the rates that are in force until the next Set.
type rateSet struct {
	rules      rules
	superseded chan struct{} // closed when Set replaces these rates, so that waiting calls check again
}

// account is the state of one principal under one set of rates. A bucket is nil if there is no limit.
type account struct {
	rule                       rule
	produce, consume, requests *bucket
	superseded                 <-chan struct{} // the channel of the account's rateSet

	lastUsed   time.Time // guarded by Throttle.mu
	lastLogged time.Time // guarded by Throttle.mu
}

// New returns a Throttle.
func New(cfg Config) (*Throttle, error) {
	t := &Throttle{logger: cfg.Logger, accounts: make(map[string]*account), overflow: make(map[scope]*account)}
	if t.logger == nil {
		t.logger = hclog.NewNullLogger()
	}
	t.metrics = newMetrics(cfg.Namespace, t.len)
	t.Set(cfg.Rates)
	return t, t.metrics.register(cfg.Registerer)
}

// Set changes the rates. If a principal's rate stays the same, its earlier use still counts. If it changes,
// it starts anew, and streams that wait for it check again.
func (t *Throttle) Set(r Rates) {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous := t.current.Load()
	next := &rateSet{rules: rulesOf(r), superseded: make(chan struct{})}
	if previous != nil && slices.Equal(previous.rules, next.rules) {
		return
	}
	if next.rules == nil {
		t.current.Store(nil)
		clear(t.accounts)
		clear(t.overflow)
	} else {
		t.current.Store(next)
		for name, a := range t.accounts {
			t.accounts[name] = next.account(next.rules.find(name), a)
		}
		shared := make(map[scope]*account)
		for _, r := range next.rules {
			if a := t.overflow[r.scope]; a != nil && shared[r.scope] == nil {
				shared[r.scope] = next.account(r, a)
			}
		}
		t.overflow = shared
	}
	if previous != nil {
		close(previous.superseded)
	}
}

// ruleOf returns the current rates of a principal, or the zero rule if there are none.
func (t *Throttle) ruleOf(principal string) (r rule) {
	if t == nil {
		return r
	}
	if current := t.current.Load(); current != nil {
		return current.rules.find(principal)
	}
	return r
}

// hasReadLimit returns whether a principal's reads are limited.
func (t *Throttle) hasReadLimit(principal string) bool { return t.ruleOf(principal).consume != 0 }

// Call counts a call or a new stream. It returns an *Error if that is above the rate.
func (t *Throttle) Call(principal string) error {
	if t.ruleOf(principal).requests == 0 {
		return nil
	}
	return t.take(principal, t.accountOf(principal).requests, 1, requests)
}

// Produce counts n bytes that came with a call. It returns an *Error if that is above the rate.
func (t *Throttle) Produce(principal string, n int) error {
	if t.ruleOf(principal).produce == 0 {
		return nil
	}
	return t.take(principal, t.accountOf(principal).produce, n, produce)
}

// Message counts a message of n bytes on a stream and blocks until the stream may process it. Unless maxWait is 0, it
// waits at most maxWait for the debt of earlier messages, plus at most maxWait for the tokens of this message. Without
// the second allowance, small messages would starve large ones. If the wait would be longer, Message returns an
// *Error; if ctx ends, it returns the cause. In both cases the message does not count against the rate that it waited
// for.
func (t *Throttle) Message(ctx context.Context, principal string, n int, maxWait time.Duration) error {
	r := t.ruleOf(principal)
	if r.requests != 0 {
		if err := t.wait(ctx, principal, 1, maxWait, requests); err != nil {
			return err
		}
	}
	if r.produce == 0 {
		return nil
	}
	if err := t.wait(ctx, principal, min(n, minBurstBytes), maxWait, produce); err != nil {
		return err
	}
	t.ChargeProduced(principal, n-minBurstBytes)
	return nil
}

// WaitProduce blocks until the principal's earlier writes are within its rate. If that would take longer than maxWait,
// it returns an *Error; 0 means no limit. It is for writes whose size is known only once they are in memory.
func (t *Throttle) WaitProduce(ctx context.Context, principal string, maxWait time.Duration) error {
	if t.ruleOf(principal).produce == 0 {
		return nil
	}
	return t.wait(ctx, principal, 0, maxWait, produce)
}

// ChargeProduced counts n bytes that the principal has written, however deep into debt that leads.
func (t *Throttle) ChargeProduced(principal string, n int) {
	if n <= 0 || t.ruleOf(principal).produce == 0 {
		return
	}
	if b := t.accountOf(principal).produce; b != nil {
		charge(b.all, time.Now(), n)
	}
}

// CheckRead checks whether a single call may read. It returns an *Error if the principal's earlier reads exceed its
// rate.
func (t *Throttle) CheckRead(principal string) error {
	b := t.readBucket(principal)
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

// ChargeRead counts n bytes that a single call has sent to the principal.
func (t *Throttle) ChargeRead(principal string, n int) {
	if b := t.readBucket(principal); b != nil {
		now := time.Now()
		charge(b.all, now, n)
		if b.hasWaitingStreams(now) {
			charge(b.ahead, now, n)
		}
	}
}

// ChargeStreamed counts n bytes that a stream has sent to the principal.
func (t *Throttle) ChargeStreamed(principal string, n int) {
	if b := t.readBucket(principal); b != nil {
		charge(b.all, time.Now(), n)
	}
}

// readBucket returns the principal's bucket for reading, or nil if there is no limit.
func (t *Throttle) readBucket(principal string) *bucket {
	if !t.hasReadLimit(principal) {
		return nil
	}
	return t.accountOf(principal).consume
}

// WaitRead blocks a stream until the principal may read, but no longer than maxWait; 0 means no limit. It returns
// whether the principal may read then.
func (t *Throttle) WaitRead(ctx context.Context, principal string, maxWait time.Duration) (may bool, err error) {
	if !t.hasReadLimit(principal) {
		return true, nil
	}
	start := time.Now()
	for t.hasReadLimit(principal) {
		a := t.accountOf(principal)
		if a.consume == nil {
			break
		}
		d := debt(a.consume.all, time.Now())
		if d <= 0 {
			break
		}
		left := maxWait - time.Since(start)
		may := maxWait == 0 || d <= left
		if !may {
			d = max(left, 0)
		}
		t.noteThrottled(principal, consume, waited, d)
		if again, err := t.sleep(ctx, principal, a, consume, d); err != nil || !again {
			return may, err
		}
	}
	return true, nil
}

func (t *Throttle) take(principal string, b *bucket, n int, setting limit) error {
	if b == nil { // the rates have changed in between
		return nil
	}
	return t.refuseFor(b.take(n), principal, setting)
}

// refuseFor returns an *Error that asks the client to wait for d, or nil if d is not positive.
func (t *Throttle) refuseFor(d time.Duration, principal string, setting limit) error {
	if d <= 0 {
		return nil
	}
	t.noteThrottled(principal, setting, refused, 0)
	return &Error{Limit: string(setting), After: max(d, minRetryAfter)}
}

// wait takes n tokens from the principal's bucket for requests or for produced bytes, and blocks until they are
// available. Message describes maxWait.
func (t *Throttle) wait(ctx context.Context, principal string, n int, maxWait time.Duration, setting limit) error {
	start := time.Now()
	for t.current.Load() != nil {
		a := t.accountOf(principal)
		b := a.bucket(setting)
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
		if excess := d - min(d-before, maxWait) - (maxWait - now.Sub(start)); maxWait != 0 && excess > 0 {
			r.CancelAt(now)
			return t.refuseFor(excess, principal, setting)
		}
		t.noteThrottled(principal, setting, waited, d)
		again, err := t.sleep(ctx, principal, a, setting, d)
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
func (t *Throttle) sleep(ctx context.Context, principal string, a *account, setting limit, d time.Duration) (again bool, err error) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	b := a.bucket(setting)
	b.noteStreamWait(d)
	for {
		select {
		case <-timer.C:
			return false, nil
		case <-a.superseded:
			a = t.accountOf(principal)
			if a.bucket(setting) != b {
				return true, nil
			}
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

func (a *account) bucket(setting limit) *bucket {
	switch setting {
	case produce:
		return a.produce
	case consume:
		return a.consume
	}
	return a.requests
}

// accountOf returns the principal's account. It makes one if there is none.
func (t *Throttle) accountOf(principal string) *account {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	current := t.current.Load()
	if current == nil { // the limits were removed in between
		return new(account)
	}
	a := t.accounts[principal]
	if a == nil && len(t.accounts) >= maxAccounts {
		t.sweep(now)
	}
	switch {
	case a != nil:
	case len(t.accounts) < maxAccounts:
		a = current.account(current.rules.find(principal), nil)
		t.accounts[principal] = a
	default:
		r := current.rules.find(principal)
		if t.overflow[r.scope] == nil {
			t.overflow[r.scope] = current.account(r, nil)
		}
		a = t.overflow[r.scope]
	}
	a.lastUsed = now
	return a
}

// sweep forgets idle accounts whose buckets are full. The caller holds mu.
func (t *Throttle) sweep(now time.Time) {
	// Otherwise each call of a principal without an account would scan all accounts under the lock.
	if now.Sub(t.lastSweep) < sweepInterval {
		return
	}
	t.lastSweep = now
	for name, a := range t.accounts {
		// A new account has full buckets, so forgetting any other would cancel the principal's debt.
		isFull := a.produce.isFull(now) && a.consume.isFull(now) && a.requests.isFull(now)
		if isFull && now.Sub(a.lastUsed) >= idleAfter {
			delete(t.accounts, name)
		}
	}
}

func (t *Throttle) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.accounts)
}

// account returns an account with the rates of a rule of s. old is the previous account of the same principal, or nil.
func (s *rateSet) account(r rule, old *account) *account {
	if old == nil {
		old = &account{}
	}
	return &account{
		rule: r, superseded: s.superseded, lastUsed: old.lastUsed, lastLogged: old.lastLogged,
		produce:  bucketFor(r.produce, old.rule.produce, old.produce, minBurstBytes),
		consume:  bucketFor(r.consume, old.rule.consume, old.consume, minBurstBytes),
		requests: bucketFor(r.requests, old.rule.requests, old.requests, 0),
	}
}

// noteThrottled counts that a principal exceeded a limit, and logs its name now and then.
func (t *Throttle) noteThrottled(principal string, setting limit, result outcome, d time.Duration) {
	t.metrics.count(setting, result, d)
	now := time.Now()
	t.mu.Lock()
	a := t.accounts[principal] // principals that share an account are not named
	shouldLog := a != nil && now.Sub(a.lastLogged) >= principalLogInterval && now.Sub(t.lastLogged) >= logInterval
	if shouldLog {
		a.lastLogged = now
		t.lastLogged = now
	}
	t.mu.Unlock()
	if shouldLog {
		t.logger.Info("a principal exceeds its rate limit", "principal", principal, "limit", string(setting))
	}
}
