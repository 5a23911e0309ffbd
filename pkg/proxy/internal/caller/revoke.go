package caller

import (
	"context"
)

// OnRevoke calls interrupt on its own goroutine when the token of the caller in ctx is revoked. stop ends the watch, and
// returns false if the interruption has begun.
//
// Interrupt only what may wait indefinitely. A short write must finish, since its client needs the outcome (X21).
func OnRevoke(ctx context.Context, interrupt func()) (stop func() bool) {
	c := from(ctx)
	if c == nil || c.grant == nil {
		return func() bool { return true }
	}
	return context.AfterFunc(c.grant.Valid, interrupt)
}
