package deletions

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"

	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/cluster/membership"
)

// network carries connections and gossip in memory. A real socket would stop virtual time.
type network struct {
	mu        sync.Mutex
	listeners map[string]*bufconn.Listener
	members   []membership.Member
	changed   wait.Signal // fires when members changes
}

type listener struct {
	*bufconn.Listener
	addr net.Addr
}

func (l listener) Addr() net.Addr { return l.addr }

// firstFreePort lies above the ports of the nodes.
const firstFreePort = 10_000

func (n *network) listen(_, address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	addr := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))
	if addr.Port == 0 {
		addr.Port = firstFreePort + len(n.listeners)
	}
	l := bufconn.Listen(256 << 10)
	n.listeners[addr.String()] = l
	return listener{l, addr}, nil
}

func (n *network) dial(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	return l.DialContext(ctx)
}

func (n *network) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return n.dial(ctx, "tcp", address)
}

func (n *network) join(self membership.Member) membership.Participant {
	g := gossip{n, self.ID}
	g.announce(func(m *membership.Member) { *m = self })
	return g
}

// gossip is one node's part in the network. Every announcement reaches all members at once.
type gossip struct {
	*network
	id string
}

func (g gossip) announce(change func(*membership.Member)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.IndexFunc(g.members, func(m membership.Member) bool { return m.ID == g.id })
	if i < 0 {
		i = len(g.members)
		g.members = append(g.members, membership.Member{})
	}
	was := g.members[i]
	change(&g.members[i])
	if g.members[i] != was {
		g.changed.Fire()
	}
}

func (g gossip) SetTags(change func(*membership.Tags)) {
	g.announce(func(m *membership.Member) {
		tags := membership.Tags{HasState: m.HasState, Cluster: m.Cluster, Draining: m.Draining}
		change(&tags)
		m.HasState, m.Cluster, m.Draining = tags.HasState, tags.Cluster, tags.Draining
	})
}

func (g gossip) Members() []membership.Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.members)
}

func (g gossip) Changes() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.changed.Next()
}

func (g gossip) Run(ctx context.Context) error {
	<-ctx.Done()
	g.announce(func(m *membership.Member) { m.State = membership.Failed })
	return nil
}

func (gossip) Unanswered() []string { return nil }
func (gossip) Refused() error       { return nil }
func (gossip) Forget(string) error  { return nil }
