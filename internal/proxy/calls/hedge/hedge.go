// Package hedge decides when a read that is overdue may go to a second node, and how often. That second read is called a
// hedge. Package consume sends it.
package hedge

import (
	"sync"
	"time"
)

const (
	// MinDelay is the least time that a node gets before a read is overdue. A healthy machine often delays a process by
	// some milliseconds.
	MinDelay = 10 * time.Millisecond
	maxDelay = 500 * time.Millisecond

	// An overdue read lengthens the delay by a tenth, and 200 punctual ones undo that. So the delay settles where one read
	// in 200 is overdue, whatever the network and the load.
	overdueFactor  = 1.1
	punctualFactor = 0.999524
)

// Delay is the time after which one kind of read is overdue. The zero value is ready, and begins at MinDelay.
type Delay struct {
	mu    sync.Mutex
	delay time.Duration // 0 counts as MinDelay; guarded by mu
}

// Within returns the delay for a read that has the given time left. A hedge gets at least two thirds of that time.
func (d *Delay) Within(left time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return min(max(d.delay, MinDelay), left/3)
}

// Punctual notes a read that ended before it was overdue.
func (d *Delay) Punctual() { d.scale(punctualFactor) }

// Overdue notes a read that was overdue, and that no other node served at once. Reads that only one node is slow at
// must not be noted, or a frozen node would raise the delay that is to protect clients from it.
func (d *Delay) Overdue() { d.scale(overdueFactor) }

func (d *Delay) scale(factor float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = min(time.Duration(float64(max(d.delay, MinDelay))*factor), maxDelay)
}

// A Budget allows one hedge for every 100 reads, and one more each second. Up to maxTokens can be saved for the moment at
// which a node freezes.
const (
	tokensPerRead   = 0.01
	tokensPerSecond = 1
	maxTokens       = 100
)

// Budget bounds the extra load of hedges. Each costs a token, which is refunded if the second node responds at once: that
// node has capacity to spare. In an overloaded cluster no node responds at once, so the tokens run out.
//
// The zero value is a full budget.
type Budget struct {
	mu        sync.Mutex
	spent     float64   // tokens; guarded by mu
	updatedAt time.Time // when the tokens for the passing time were last added; guarded by mu
}

// Earn adds the share of one read.
func (b *Budget) Earn() { b.add(tokensPerRead) }

// Refund returns the token of a hedge.
func (b *Budget) Refund() { b.add(1) }

func (b *Budget) add(tokens float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spent = max(b.spent-tokens, 0)
}

// Spend takes a token, and returns false if there is none.
func (b *Budget) Spend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.spent = max(b.spent-tokensPerSecond*now.Sub(b.updatedAt).Seconds(), 0)
	b.updatedAt = now
	if b.spent+1 > maxTokens {
		return false
	}
	b.spent++
	return true
}
