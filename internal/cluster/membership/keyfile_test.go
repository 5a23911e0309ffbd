package membership_test

import (
	"testing"

	"github.com/logd-io/logd/internal/cluster/membership"
)

// Proxies with the same outdated key keep each other alive, which must not stop them from looking for the nodes.
func TestARunningProxyTakesACorrectedKey(t *testing.T) {
	t.Parallel()
	cfg := config("n1", membership.RoleStorage)
	cfg.Key = newKey
	n1 := start(t, cfg)
	p1 := start(t, config("p1", membership.RoleProxy))
	cfg = config("p2", membership.RoleProxy)
	cfg.RetryJoin = []string{p1.Addr(), n1.Addr()}
	cfg.ReadKeys = func() ([][]byte, error) { return [][]byte{newKey}, nil }
	start(t, cfg)
	awaitAliveAt(t, n1, "p2", "127.")
}
