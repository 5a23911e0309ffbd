// Package wait has the ways of waiting that most packages need: for a duration that can be cut short,
// for a token or a signal from another goroutine, for shared work, and for longer after each failure.
package wait

import (
	"context"
	"time"
)

// Sleep blocks for d. If ctx ends first, Sleep returns context.Cause(ctx) at once.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// SleepUnless blocks for d. If stop is closed or yields a token first, SleepUnless returns false at once.
func SleepUnless(d time.Duration, stop <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-stop:
		return false
	}
}

// For blocks until c is closed or yields a token. If ctx ends first, For returns context.Cause(ctx).
func For(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Wake leaves a token in c, which has a capacity of one. It never blocks: if a token is already
// there, the receiver will wake anyway.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether c is closed, and never blocks. It is for channels that carry no values.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Poll calls check at once and then at every interval, until check is done or fails. It returns the error of check. If
// ctx ends first, Poll returns context.Cause(ctx).
func Poll(ctx context.Context, interval time.Duration, check func() (done bool, err error)) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
