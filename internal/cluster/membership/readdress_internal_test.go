package membership

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhichAddressOfItsNameAMemberAnnounces(t *testing.T) {
	isLocal := func(ip netip.Addr) bool { return ip.IsPrivate() || ip.IsLoopback() }
	for name, tc := range map[string]struct{ current, found, want string }{
		"the cache has expired":       {"192.0.2.1", "10.0.0.1", "10.0.0.1"},
		"another cache is stale":      {"10.0.0.1", "192.0.2.1", "10.0.0.1"},
		"another local address":       {"10.0.0.1", "192.0.2.1 10.0.0.2", "10.0.0.2"},
		"NAT, in another order":       {"192.0.2.1", "192.0.2.2 10.0.0.1 192.0.2.1", "192.0.2.1"},
		"NAT, with a new address":     {"192.0.2.1", "192.0.2.2", "192.0.2.2"},
		"only the AAAA record":        {"192.0.2.1", "fd00::1", "192.0.2.1"},
		"IPv6":                        {"2001:db8::1", "fd00::1", "fd00::1"},
		"others cannot reach the new": {"192.0.2.1", "127.0.1.1 0.0.0.0", "192.0.2.1"},
	} {
		var found []netip.Addr
		for ip := range strings.FieldsSeq(tc.found) {
			found = append(found, netip.MustParseAddr(ip))
		}
		require.Equal(t, tc.want, chooseOwnIP(netip.MustParseAddr(tc.current), found, isLocal).String(), name)
	}
}
