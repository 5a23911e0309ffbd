package devcluster

import (
	"net"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// defaultAddrs returns the RPC addresses of three nodes without options.
func defaultAddrs() (addrs []string) {
	for i := 1; i <= 3; i++ {
		host, ports := new(Options).nodeAddr(i)
		addrs = append(addrs, net.JoinHostPort(host, strconv.Itoa(ports.RPC)))
	}
	return addrs
}

func TestNodesHaveAddressesOfTheirOwnWherePossible(t *testing.T) {
	testutil.NeedLoopback(t, "127.0.0.2")
	testutil.NeedLoopback(t, "127.0.0.3")
	require.Equal(t, []string{"127.0.0.1:8400", "127.0.0.2:8400", "127.0.0.3:8400"}, defaultAddrs())
}

func TestNodesHavePortsOfTheirOwnWithOneAddress(t *testing.T) {
	if hasAddress("127.0.0.2") {
		t.Skip("the test needs a system whose only loopback address is 127.0.0.1; .ci/laptop.sh makes one")
	}
	require.Equal(t, []string{"127.0.0.1:8400", "127.0.0.1:8430", "127.0.0.1:8440"}, defaultAddrs())
}
