package membership

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/serf/serf"
)

// ForeignError refuses a member of another cluster.
type ForeignError struct{ Member, Cluster, Own string }

func (e *ForeignError) Error() string {
	return fmt.Sprintf("member %s is in cluster %s, this node's data is of cluster %s", e.Member, e.Cluster, e.Own)
}

// Refused returns a *ForeignError for the member that was refused last because it is in another
// cluster. It returns nil if there was none.
func (g *Gossip) Refused() error {
	if err := g.refused.Load(); err != nil {
		return err
	}
	return nil
}

// guard refuses members without valid logd tags, and members of another cluster that happens to use the same label and
// key. Serf calls it for every "alive" message, including messages that other members forward.
type guard struct {
	g       *Gossip
	ownAddr string // ip:port that the guarded Serf announces
}

func (d guard) NotifyMerge(members []*serf.Member) error {
	// Serf also calls NotifyMerge with the complete member list of an exchange. Refusing that list because of one bad
	// member would keep out the good members. Accepting it is safe, since Serf also calls NotifyMerge for each member
	// alone.
	if len(members) != 1 {
		return nil
	}
	m := members[0]
	if m.Name == d.g.id {
		addr := gossipAddr(m)
		if addr == d.ownAddr {
			return nil
		}
		d.g.claim(Claim{Addr: addr, RPCAddr: m.Tags[tagRPCAddr]})
		return fmt.Errorf("%s is at %s, and not at %s", m.Name, d.ownAddr, addr) // makes Serf ignore the address
	}
	_, tags, err := decodeTags(m.Tags)
	if err != nil {
		return fmt.Errorf("member %s: %w", m.Name, err)
	}
	own := d.g.wanted.Load().Cluster
	if own != "" && tags.Cluster != "" && own != tags.Cluster {
		err := &ForeignError{Member: m.Name, Cluster: tags.Cluster, Own: own}
		if old := d.g.refused.Swap(err); old == nil || *old != *err {
			d.g.log.Warn("refused a member of another cluster", "err", err)
		}
		return err
	}
	return nil
}

// reconnectTimeout makes Serf forget failed proxies early: a new proxy has a new id, and there
// can be many. For storage nodes, the configured timeout applies.
type reconnectTimeout struct{}

const forgetProxyAfter = 10 * time.Minute

func (reconnectTimeout) ReconnectTimeout(m *serf.Member, otherwise time.Duration) time.Duration {
	if Role(m.Tags[tagRole]) == RoleProxy {
		return min(otherwise, forgetProxyAfter)
	}
	return otherwise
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
