package membership_test

import (
	"fmt"
	"net"
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
)

// A member finds the others before its join of a frozen node has timed out.
func TestASilentAddressDoesNotDelayTheOthers(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ configured, remembered string }{ // s: a silent address, l: the live one
		"configured":                        {"sl", ""},
		"remembered":                        {"", "sl"},
		"remembered behind many configured": {"ssssssssss", "l"},
		"configured beside many remembered": {"sl", "ssssssssss"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n1 := start(t, config("n1", membership.RoleStorage))
			addr := func(kind rune) string {
				if kind == 'l' {
					return n1.Addr()
				}
				frozen, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, frozen.Close()) })
				return frozen.Addr().String()
			}
			reg := prometheus.NewPedanticRegistry()
			cfg := config("n2", membership.RoleStorage)
			cfg.Registerer, cfg.SnapshotPath = reg, snapshot(t)
			for _, kind := range tc.configured {
				cfg.RetryJoin = append(cfg.RetryJoin, addr(kind))
			}
			var text []byte
			for i, kind := range tc.remembered {
				text = fmt.Appendf(text, "alive: m%d %s\n", i, addr(kind))
			}
			require.NoError(t, os.WriteFile(cfg.SnapshotPath, text, 0o600))
			awaitMembers(t, start(t, cfg), "n1:alive", "n2:alive")
			require.Zero(t, testutil.Metric(t, reg, "logd_gossip_join_failures_total"))
		})
	}
}
