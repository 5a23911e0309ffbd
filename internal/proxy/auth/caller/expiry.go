package caller

import (
	"context"
	"time"
)

// Expiry differs from revocation. It is routine, and the client has a new token already. So a call in flight may
// finish, and only what has no end of its own is ended, in a way that lets the client continue without a doubt.

// Expires returns when the caller's token expires, or the zero time if it does not.
func Expires(ctx context.Context) time.Time {
	if c := from(ctx); c != nil && c.grant != nil {
		return c.grant.Expires
	}
	return time.Time{}
}

// HasToken returns whether a token has identified the caller. Even one without an expiry may get one later.
func HasToken(ctx context.Context) bool {
	c := from(ctx)
	return c != nil && c.grant != nil
}

// HasExpired returns whether the caller must show a token again before it begins anything new.
func HasExpired(ctx context.Context) bool {
	if !HasToken(ctx) {
		return false
	}
	grant := from(ctx).grant
	isShortened := grant.Unshortened != nil && grant.Unshortened.Err() != nil
	return isShortened || !grant.Expires.IsZero() && !time.Now().Before(grant.Expires)
}

// OnExpiry calls end on its own goroutine once HasExpired becomes true, unless stop is called first.
func OnExpiry(ctx context.Context, end func()) (stop func()) {
	if !HasToken(ctx) {
		return func() {}
	}
	grant := from(ctx).grant
	lifetime := grant.Unshortened
	if lifetime == nil {
		lifetime = context.Background()
	}
	release := func() {}
	if !grant.Expires.IsZero() {
		lifetime, release = context.WithDeadline(lifetime, grant.Expires)
	}
	stopWatch := context.AfterFunc(lifetime, end)
	return func() {
		stopWatch()
		release()
	}
}
