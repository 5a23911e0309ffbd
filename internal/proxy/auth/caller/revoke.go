package caller

import (
	"context"

	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/pkg/apierr"
)

// A revoked certificate loses its connection, so this package need not know of it. A revoked token or principal loses only its
// calls, since a load balancer may carry those of other clients on the same connection.

// checkRevocation returns an error if the token of c, or its principal, is revoked.
func (c *Caller) checkRevocation() error {
	if err := c.revoked.List().Check(revoked.Holder{Name: c.Name}); err != nil {
		return apierr.Unauthenticated{Why: err.Error()}
	}
	return context.Cause(c.grant.Valid)
}

// OnRevoke calls interrupt on its own goroutine when the token of the caller in ctx, or its principal, is revoked. stop ends the
// watch, and returns false if the interruption has begun.
//
// Interrupt only what may wait indefinitely. A short write must finish, since its client needs the outcome (X21).
func OnRevoke(ctx context.Context, interrupt func()) (stop func() bool) {
	c := from(ctx)
	switch {
	case c == nil || c.grant == nil:
		return func() bool { return true }
	case c.revoked == nil:
		return context.AfterFunc(c.grant.Valid, interrupt)
	}
	valid, revoke := context.WithCancel(c.grant.Valid)
	untrack, err := c.revoked.Track(revoked.Holder{Name: c.Name}, revoke)
	if err != nil {
		revoke()
		return context.AfterFunc(valid, interrupt)
	}
	stopWatch := context.AfterFunc(valid, interrupt)
	return func() bool {
		isStopped := stopWatch() // first, or revoke would interrupt
		untrack()
		revoke()
		return isStopped
	}
}
