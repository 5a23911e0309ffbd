package relay

import (
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// Budget limits retries to a fraction of the work. Each retry costs a token, and each success earns a tenth
// of one. A few tokens are added every second, so that an idle proxy can always retry.
type Budget struct {
	mu        sync.Mutex
	tokens    float64   // guarded by mu; in [0, budgetMax]
	updatedAt time.Time // when tokens was last brought up to date; guarded by mu
}

const (
	budgetMax        = 100
	budgetPerSecond  = 10
	budgetPerSuccess = 0.1
)

// NewBudget returns a full Budget.
func NewBudget() *Budget { return &Budget{tokens: budgetMax, updatedAt: time.Now()} }

// Earn adds the credit for one success.
func (b *Budget) Earn() {
	b.mu.Lock()
	b.tokens = min(budgetMax, b.tokens+budgetPerSuccess)
	b.mu.Unlock()
}

// Spend takes a token, and returns false if there is none.
func (b *Budget) Spend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.tokens = min(budgetMax, b.tokens+budgetPerSecond*now.Sub(b.updatedAt).Seconds())
	b.updatedAt = now
	if b.tokens < 1 {
		return false
	}
	b.tokens--
	return true
}

const minBackoff = 5 * time.Millisecond

// MaxBackoff is the longest pause before a retry.
const MaxBackoff = time.Second

// Backoff returns the pause before the n-th retry in a row, n from 1. It doubles, and its
// upper half is random so that proxies do not retry in step.
func Backoff(n int) time.Duration {
	return wait.Jitter(wait.Doubled(minBackoff, n-1, MaxBackoff))
}
