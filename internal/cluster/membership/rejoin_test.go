package membership_test

import (
	"testing"

	"github.com/logd-io/logd/internal/cluster/membership"
)

// A proxy joins the addresses of a new list whether it is alone or not. After all nodes have moved, it still sees the
// other proxies.
func TestANewJoinListIsJoined(t *testing.T) {
	t.Parallel()
	p, q := start(t, config("p", membership.RoleProxy)), start(t, config("q", membership.RoleProxy))
	p.SetRetryJoin([]string{q.Addr()})
	awaitMembers(t, p, "p:alive", "q:alive")
	p.SetRetryJoin(nil)
	p.SetRetryJoin([]string{start(t, config("n", membership.RoleStorage)).Addr()})
	awaitMembers(t, p, "n:alive", "p:alive", "q:alive")
}
