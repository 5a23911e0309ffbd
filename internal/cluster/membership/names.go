package membership

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/logd-io/logd/internal/base/net/dial"
)

// lookupTimeout is how long a join waits for the first lookup of a name. The lookup continues, so
// that the next join has its result.
const lookupTimeout = 3 * time.Second

// resolveOwn replaces the host names in the bind and advertise addresses with IP addresses, IPv4
// if there are any.
func (c *Config) resolveOwn() error {
	for what, addr := range map[string]*string{"bind address": &c.BindAddr, "advertise address": &c.AdvertiseAddr} {
		found, err := withIPs(context.Background(), c.Names, *addr)
		if err != nil {
			return fmt.Errorf("%s %q: %w", what, *addr, err)
		}
		*addr = found[max(slices.IndexFunc(found, isIPv4), 0)]
	}
	return nil
}

func isIPv4(addr string) bool {
	a, err := netip.ParseAddrPort(addr)
	return err == nil && a.Addr().Is4()
}

// resolveAll returns the addresses to join for addrs: one per IP address of each host. It fails
// only if it found none at all.
func (g *Gossip) resolveAll(addrs []string) (all []string, failure error) {
	ctx, cancel := context.WithTimeout(g.transport.dials, lookupTimeout)
	defer cancel()
	for _, addr := range addrs {
		found, err := withIPs(ctx, g.names, addr)
		if err != nil {
			failure = err
		}
		all = append(all, found...)
	}
	if len(all) > 0 {
		return all, nil
	}
	return nil, failure
}

// withIPs returns one ip:port for each IP address of addr's host. If addr is not a host:port, it returns addr
// unchanged.
func withIPs(ctx context.Context, names *dial.Names, addr string) ([]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" || names == nil {
		return []string{addr}, nil //nolint:nilerr // memberlist reports a wrong address
	}
	ips, err := names.LookupNetIP(ctx, host)
	if err != nil {
		return nil, err
	}
	found := make([]string, len(ips))
	for i, ip := range ips {
		found[i] = net.JoinHostPort(ip.String(), port)
	}
	return found, nil
}

// hintAddresses tells g.names the IP addresses of nodes that announce a host name. Gossip knows them, so
// that this process can reach the nodes without a name server.
func (g *Gossip) hintAddresses(members []Member) {
	if g.names == nil {
		return
	}
	for _, m := range members {
		if m.Role != RoleStorage || m.State != Alive {
			continue
		}
		host, _, errHost := net.SplitHostPort(m.RPCAddr)
		if at, err := netip.ParseAddrPort(m.GossipAddr); err == nil && errHost == nil {
			g.names.Hint(host, at.Addr())
		}
	}
}

// resolve returns the IP address of addr, since memberlist takes nothing else. An empty host stands for
// all addresses of the machine.
func resolve(what, addr string) (*net.TCPAddr, error) {
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s %q: %w", what, addr, err)
	}
	if a.IP == nil {
		a.IP = net.IPv4zero
	}
	return a, nil
}

type hostPort struct {
	host string // an IP address
	port int
}

func (a hostPort) String() string { return net.JoinHostPort(a.host, strconv.Itoa(a.port)) }

// advertised returns the address to announce. Port 0 stands for the bound port.
func advertised(addr string, bound int) (hostPort, error) {
	a, err := resolve("advertise address", addr)
	if err != nil {
		return hostPort{}, err
	}
	if a.IP.IsUnspecified() {
		return hostPort{}, fmt.Errorf("advertise address %q: other members cannot reach %s", addr, a.IP)
	}
	if a.Port == 0 {
		a.Port = bound
	}
	return hostPort{host: a.IP.String(), port: a.Port}, nil
}
