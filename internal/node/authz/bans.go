package authz

import (
	"slices"

	"github.com/logd-io/logd/internal/base/net/revoked"
)

// bans are the settings that refuse calls whatever the rules say. They apply without a policy too.
type bans struct {
	revoked *revoked.List
	// protected has the sorted patterns of topics.protect. The service for topics enforces them. Here they only join the
	// digest, since a leader that lacks one would delete the topic.
	protected []string
}

// SetRevoked refuses the calls that proxies make for the principals in l, and ends their streams. A caller with a revoked
// certificate of its own loses its connection instead.
func (a *Authorizer) SetRevoked(l *revoked.List) {
	a.changeBans(func(b *bans) { b.revoked = l })
}

// SetProtected makes the patterns of protected topics a part of Digest.
func (a *Authorizer) SetProtected(patterns []string) {
	a.changeBans(func(b *bans) { b.protected = slices.Compact(slices.Sorted(slices.Values(patterns))) })
}

func (a *Authorizer) changeBans(change func(*bans)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.current.Load()
	next := old.successor()
	change(&next.bans)
	if next.bans.revoked == old.bans.revoked && slices.Equal(next.bans.protected, old.bans.protected) {
		return
	}
	a.supersede(next)
}

// checkRevoked returns the error for a caller whose principal is revoked.
func (b bans) checkRevoked(c Caller) error {
	return b.revoked.Check(revoked.Holder{Name: c.principal()})
}
