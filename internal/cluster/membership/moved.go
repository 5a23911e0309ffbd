package membership

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/serf/serf"
)

// Other members may know this id at another address: the old one of a node that has moved, or
// that of a second process with the same id. Serf would hold a vote, which ends both processes if
// no response arrives in time. So this package hides other addresses of this id from Serf, and
// Config.Ask decides which process keeps running. If no process responds at the old address, the other
// members find it dead within seconds, and accept the new one.

// Claim is another address that other members know for this member's id.
type Claim struct {
	Addr    string // ip:port of gossip
	RPCAddr string // host:port that was announced with it; empty: unknown
	Gossips bool   // a process with this id responds to gossip there
}

// Answer says which process is at the address of a Claim.
type Answer int

// The values that Config.Ask returns.
const (
	NoAnswer Answer = iota // no process with this id responds
	Myself                 // this process, which is reachable at the other address as well
	Weaker                 // another process, which has to end
	Stronger               // another process, which keeps running: this one ends
)

// ConflictError reports that this process ended because another process has the same id and keeps
// running.
type ConflictError struct {
	ID   string
	Addr string // where the other process responds
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("name conflict: another process is node %s, at %s, and keeps running. "+
		"If this data_dir is a copy, move it away and start with an empty one; if the node has moved here, stop the other process first. "+
		"In a cluster of one node, either directory may have records that the other lacks", e.ID, e.Addr)
}

// claim passes another address of this member's id to handleClaims. It does not block.
func (g *Gossip) claim(c Claim) {
	select {
	case g.claimed <- c:
	default: // handleClaims is busy with another address; gossip repeats this one
	}
}

const (
	// pingAttempts is how often an address is tried before it counts as silent.
	pingAttempts = 5
	// responseTTL is how long a response for an address is cached. Gossip repeats claims far more often.
	responseTTL = time.Second
)

// How a node that has moved announces its new address. Members that know it at the old address do
// not contact it, so it contacts them until they have found the old address dead. That takes a
// few seconds, in which they do not repeat the old address.
const (
	introduceInterval = time.Second
	introduceDuration = 10 * time.Second // counted from the last time that gossip reported the old address
	introduceFanout   = 16               // members per round; they tell the others
)

// handleClaims handles claims that this member's id is at another address. It finds out which process is there, and
// announces this member's own address. If the other process is the one to keep running, handleClaims ends gossip.
// It also changes the address for followName, so that only one goroutine ends or replaces Serf.
func (g *Gossip) handleClaims(ctx context.Context) {
	lastLogged := ""
	var until time.Time // introduce this member until then
	tick := time.NewTimer(0)
	<-tick.C
	defer tick.Stop()
	if g.moved { // do not wait for a Claim: members that already suspect the old address do not repeat it
		until = time.Now().Add(introduceDuration)
		tick.Reset(introduceInterval)
	}
	var cache responseCache
	for {
		select {
		case addr := <-g.resolved:
			if err := g.readdress(ctx, addr); err != nil {
				g.ended <- err
				return
			}
			until = time.Now().Add(introduceDuration)
			tick.Reset(introduceInterval)
		case c := <-g.claimed:
			if c.Addr == g.ownAddr() { // this member has taken that address since
				continue
			}
			response := cache.ask(ctx, g, c)
			isNew := c.Addr != lastLogged
			lastLogged = c.Addr
			switch response {
			case Stronger:
				g.concede(c.Addr)
				return
			case Myself:
				if isNew {
					g.log.Info("other members know this node at another address, which also leads to this process", "node", g.id, "there", c.Addr, "here", g.ownAddr())
				}
				continue
			case Weaker:
				if isNew {
					g.log.Warn("duplicate node: another process has this node's id; that process must stop", "node", g.id, "there", c.Addr, "here", g.ownAddr())
					g.introduce(c.Addr) // otherwise that process may never learn of this one
				}
			case NoAnswer:
				if isNew {
					g.log.Info("other members still know this node at its old address", "node", g.id, "old", c.Addr, "new", g.ownAddr())
				}
			}
			until = time.Now().Add(introduceDuration)
			tick.Reset(introduceInterval)
		case <-tick.C:
			var to []string
			for _, m := range g.serf().Members() {
				if m.Name != g.id && m.Status == serf.StatusAlive && len(to) < introduceFanout {
					to = append(to, gossipAddr(&m))
				}
			}
			g.introduce(to...)
			if time.Now().Before(until) {
				tick.Reset(introduceInterval)
			}
		case <-g.closing:
			return
		case <-ctx.Done():
			return
		}
	}
}

// introduce exchanges the member lists with the members at these addresses.
func (g *Gossip) introduce(to ...string) {
	if len(to) == 0 {
		return
	}
	if _, err := g.tryJoin(to); err != nil {
		g.log.Debug("join failed", "addresses", to, "err", err)
	}
}

// responseCache keeps the last response of Config.Ask for responseTTL.
type responseCache struct {
	addr     string
	response Answer
	until    time.Time
}

// ask returns which process is at the address of c.
func (l *responseCache) ask(ctx context.Context, g *Gossip, c Claim) Answer {
	if g.ask == nil || c.RPCAddr == "" {
		return NoAnswer
	}
	if l.addr != c.Addr || !time.Now().Before(l.until) {
		c.Gossips = g.isGossipingAt(ctx, c.Addr)
		l.addr = c.Addr
		l.response = g.ask(ctx, c)
		l.until = time.Now().Add(responseTTL)
	}
	return l.response
}

// concede ends gossip, and so Run, in favour of the process at that address.
func (g *Gossip) concede(to string) {
	g.log.Error("duplicate node: another process has this node's id and keeps running; this process stops", "node", g.id, "there", to, "here", g.ownAddr())
	if err := g.shutdown(); err != nil {
		g.log.Warn("gossip did not end cleanly", "err", err)
	}
	g.ended <- &ConflictError{ID: g.id, Addr: to}
}

// isGossipingAt returns whether a process with this member's id responds over UDP at addr. It
// blocks until a ping succeeds or all pings have timed out. A process with another id does not respond.
func (g *Gossip) isGossipingAt(ctx context.Context, addr string) bool {
	udp, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return false
	}
	for range pingAttempts {
		if ctx.Err() != nil {
			return false
		}
		if _, err := g.serf().Memberlist().Ping(g.id, udp); err == nil {
			return true
		}
	}
	return false
}
