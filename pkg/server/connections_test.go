package server_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/net/netlimit"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/server"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Clients with too many open connections are refused further ones, and a single client reaches its own limit
// first. Proxies, nodes and admins still get in, and closing a connection frees its slot.
func TestConnectionsAreBounded(t *testing.T) {
	reg := prometheus.NewRegistry()
	r := start(t, func(c *server.Config) { c.Connections, c.Registerer = netlimit.Budget{New: 8, Kept: 4}, reg })
	ask := func(cc *grpc.ClientConn) error {
		_, err := logv1.NewLogClient(cc).GetOffsets(ctxOf(t), &logv1.GetOffsetsRequest{})
		return err
	}
	first := r.dial(tlsconf.RoleClient, "app")
	require.NoError(t, ask(first))
	second := r.dial(tlsconf.RoleClient, "app")
	require.Equal(t, codes.Unavailable, status.Code(ask(second)), "one client gets only half of the clients' limit")
	require.NoError(t, second.Close())
	require.NoError(t, ask(r.dial(tlsconf.RoleClient, "other")))
	third := r.dial(tlsconf.RoleClient, "third")
	require.Equal(t, codes.Unavailable, status.Code(ask(third)))
	require.NoError(t, ask(r.dial(tlsconf.RoleProxy, "p1")))
	require.NoError(t, ask(r.dial(tlsconf.RoleProxy, "p2")))
	require.Equal(t, codes.Unavailable, status.Code(ask(r.dial(tlsconf.RoleProxy, "p3"))))
	for range 3 {
		require.NoError(t, ask(r.dial(tlsconf.RoleAdmin, "root")))
		require.Equal(t, codes.PermissionDenied, status.Code(ask(r.dial(tlsconf.RoleStorage, "n2"))), "a node connects, but its role may not call this method")
	}
	metrics := testutil.Metrics(t, reg)
	for name, n := range map[string]float64{
		"logd_connections client": 2, "logd_connections proxy": 2, "logd_connections admin": 3, "logd_connections storage": 3,
		"logd_connections_limit client": 2, "logd_connections_limit proxy": 2,
	} {
		require.Equal(t, n, metrics[name], "%s in %v", name, metrics)
	}
	require.Positive(t, metrics["logd_connections_refused_total client"])
	require.Positive(t, metrics["logd_connections_refused_total proxy"])
	require.NoError(t, first.Close())
	require.Equal(t, connectivity.Shutdown, first.GetState())
	_, err := logv1.NewLogClient(third).GetOffsets(ctxOf(t), &logv1.GetOffsetsRequest{}, grpc.WaitForReady(true))
	require.NoError(t, err)
}
