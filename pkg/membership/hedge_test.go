package membership_test

import (
	"net"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/membership"
)

// A member finds the others before its join of a frozen node has timed out.
func TestASilentAddressDoesNotDelayTheOthers(t *testing.T) {
	frozen, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, frozen.Close()) })
	n1 := start(t, config("n1", membership.RoleStorage))
	reg := prometheus.NewPedanticRegistry()
	cfg := config("n2", membership.RoleStorage)
	cfg.Registerer, cfg.RetryJoin = reg, []string{frozen.Addr().String(), n1.Addr()}
	sees(t, start(t, cfg), "n1:alive", "n2:alive")
	require.Zero(t, testutil.Metric(t, reg, "logd_gossip_join_failures_total"))
}
