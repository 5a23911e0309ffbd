package membership

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/logd-io/logd/internal/base/wait"
)

// Gossip carries IP addresses, but a member may advertise a host name. A cache may still return the name's old address
// when the member starts, and the name may move later. So the member keeps looking the name up. Serf cannot change
// its address, so a new Serf takes over the sockets.

const (
	// minLookupPause and maxLookupPause bound the growing pause between two lookups of the advertised name.
	minLookupPause = 250 * time.Millisecond
	maxLookupPause = 5 * time.Second
	// retractTimeout is how long a member spreads the news that its old address is dead.
	retractTimeout = 2 * time.Second
	// readdressJoins is how many members a new Serf tries before keepJoined takes over.
	readdressJoins = 3
)

// instance is a Serf that announces one address.
type instance struct {
	*serf.Serf
	addr      hostPort
	announced Tags // only keepTagged uses it after the start
}

// sharedTransport is a transport that outlives its Serf. It gives that Serf nothing until ready is closed.
type sharedTransport struct {
	*transport
	ready <-chan struct{}
}

func (t sharedTransport) PacketCh() <-chan *memberlist.Packet {
	<-t.ready
	return t.packets
}

func (t sharedTransport) StreamCh() <-chan net.Conn {
	<-t.ready
	return t.accepted
}

func (sharedTransport) Shutdown() error { return nil }

// serf returns the current instance.
func (g *Gossip) serf() *instance { return g.current.Load() }

// ownAddr returns the ip:port that this member announces.
func (g *Gossip) ownAddr() string { return g.serf().addr.String() }

// startSerf makes a new instance the current one.
func (g *Gossip) startSerf(addr hostPort) error {
	want := *g.wanted.Load()
	tags, err := encodeTags(g.role, want)
	if err != nil {
		return err
	}
	conf := g.configure(tags, addr)
	ready := make(chan struct{})
	defer close(ready) // no query may arrive while Serf can reach the keyring
	conf.MemberlistConfig.Transport = sharedTransport{g.transport, ready}
	s, err := serf.Create(conf)
	if err != nil {
		return err
	}
	hideKeyring(conf)
	g.current.Store(&instance{Serf: s, addr: addr, announced: want})
	wait.Wake(g.retag) // a change in the meantime went to the former instance
	return nil
}

// hostName returns the host of a host:port if it is a name, and "" otherwise.
func hostName(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || net.ParseIP(host) != nil {
		return ""
	}
	return host
}

// followName passes each new address of the advertised name to handleClaims.
func (g *Gossip) followName(ctx context.Context) {
	if g.ownName == "" || g.names == nil {
		return
	}
	backoff := wait.Backoff{Min: minLookupPause, Max: maxLookupPause}
	for wait.Sleep(ctx, backoff.Next()) == nil {
		found, err := g.names.Resolve(ctx, g.ownName)
		if err != nil {
			g.log.Debug("the advertised name does not resolve; gossip keeps its address", "name", g.ownName, "err", err)
			continue
		}
		own := g.serf().addr
		current := netip.MustParseAddr(own.host)
		if next := chooseOwnIP(current, found, g.transport.listensAt); next != current {
			select {
			case g.resolved <- hostPort{host: next.String(), port: own.port}:
			case <-ctx.Done():
			}
		}
	}
}

// chooseOwnIP returns the address to announce, given the current one and those that the advertised name has now.
func chooseOwnIP(current netip.Addr, found []netip.Addr, isLocal func(netip.Addr) bool) netip.Addr {
	usable := slices.DeleteFunc(slices.Clone(found), func(ip netip.Addr) bool {
		isUnreachable := ip.IsUnspecified() || ip.Zone() != "" || ip.IsLoopback() && !current.IsLoopback()
		return isUnreachable || ip.Is4() != current.Is4()
	})
	if len(usable) == 0 || slices.Contains(usable, current) {
		return current
	}
	if i := slices.IndexFunc(usable, isLocal); i >= 0 {
		return usable[i]
	}
	if isLocal(current) {
		// The response is from a stale cache, or the name has moved to another process. Announcing that process's
		// address would hide the duplicate from handleClaims.
		return current
	}
	return usable[0] // behind NAT, no advertised address is local
}

// readdress replaces Serf with one that announces addr. After an error, gossip has ended.
func (g *Gossip) readdress(ctx context.Context, addr hostPort) error {
	g.keysMu.Lock() // a Serf that has not joined yet would change the gossip keys of this member alone
	defer g.keysMu.Unlock()
	select {
	case g.joining <- struct{}{}:
		defer func() { <-g.joining }()
	case <-ctx.Done():
		return nil
	}
	old := g.serf()
	if old.addr == addr || old.State() != serf.SerfAlive {
		return nil
	}
	g.log.Info("the advertised name has a new address; gossip announces it", "name", g.ownName, "old", old.addr.String(), "new", addr.String())
	defer wait.Wake(g.dirty)
	// The new Serf knows only itself at first. Publishing its list would make all other members seem gone.
	g.viewMu.Lock()
	defer g.viewMu.Unlock()

	// Members accept a new address only for a dead member. memberlist's Leave declares this one dead. Unlike Serf's
	// Leave, it does not make the others drop the node as one that has left.
	if err := old.Memberlist().Leave(retractTimeout); err != nil {
		g.log.Debug("the other members have to find the old address dead themselves", "err", err)
	}
	if err := old.Shutdown(); err != nil {
		return fmt.Errorf("end gossip at %s: %w", old.addr, err)
	}
	if err := g.startSerf(addr); err != nil {
		return fmt.Errorf("start gossip at %s: %w", addr, err)
	}
	others := g.otherAddrs()
	for _, other := range others[:min(len(others), readdressJoins)] {
		if _, err := g.serf().Join([]string{other}, true); err == nil && g.hasLiveOthers() {
			break
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(others) > 0 {
		g.remembered = others
	}
	clear(g.responded) // the new Serf may lack the members that these addresses reported; see Unanswered
	wait.Wake(g.rejoin)
	return nil
}

// otherAddrs returns the addresses of up to maxRemembered other members: nodes first, and the live ones first.
func (g *Gossip) otherAddrs() (addrs []string) {
	for _, role := range []Role{RoleStorage, RoleProxy} {
		for _, state := range []State{Alive, Failed} {
			for _, m := range g.Members() {
				if m.ID != g.id && m.Role == role && m.State == state {
					addrs = append(addrs, m.GossipAddr)
				}
			}
		}
	}
	return addrs[:min(len(addrs), maxRemembered)]
}
