package membership_test

import (
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/dial"
	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil/dnstest"
)

// Members join by host name. Afterwards the addresses of their nodes are known without a nameserver.
func TestJoiningByName(t *testing.T) {
	t.Parallel()
	s := dnstest.New(t)
	s.Set("n1.test.", "127.0.0.1", "::1") // nothing listens at the latter
	s.Set("n2.test.", "::1", "127.0.0.1")
	names, err := dial.New(dial.Config{Resolver: &lookup.Resolver{Nameserver: s.Dial}})
	require.NoError(t, err)
	defer func() { require.NoError(t, names.Close()) }()

	cfg := config("n1", membership.RoleStorage)
	cfg.BindAddr, cfg.Tags.RPCAddr = "127.0.0.1:0", "rpc1.test.:8400"
	n1 := start(t, cfg)
	_, port, err := net.SplitHostPort(n1.Addr())
	require.NoError(t, err)
	cfg = config("n2", membership.RoleStorage)
	cfg.BindAddr, cfg.Names, cfg.AdvertiseAddr = "127.0.0.1:0", names, "n2.test.:0"
	cfg.RetryJoin = []string{"missing.test.:" + port, "n1.test.:" + port}
	n2 := start(t, cfg)
	awaitMembers(t, n1, "n1:alive", "n2:alive")
	require.Equal(t, n2.Addr(), find(n1, "n2").GossipAddr)

	awaitMembers(t, n2, "n1:alive", "n2:alive")
	s.Mute(true)
	at, err := names.LookupNetIP(t.Context(), "rpc1.test.")
	require.NoError(t, err)
	require.Equal(t, []netip.Addr{netip.MustParseAddr("127.0.0.1")}, at)
}
