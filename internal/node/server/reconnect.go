package server

import (
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/node/server/cluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// A client that balances by itself asks for the servers only when a connection ends. So when leadership has moved, the
// former leader drains its clients' connections. A client continues its open streams, opens new ones on another
// connection, and closes this one after its last stream.

const (
	// goAwayDelay is how long another node must have led before this node sends GOAWAYs. If this node regains
	// leadership meanwhile, it sends none. After this time all followers know the leader, so a client may ask any
	// node.
	goAwayDelay = 250 * time.Millisecond
	// goAwayInterval is the pause between the GOAWAYs for two clients, since each client then makes handshakes with
	// several nodes.
	goAwayInterval = 2 * time.Millisecond
)

// clients holds the connections of clients, which must reconnect when another node leads.
type clients struct {
	self    string // id of this node
	replica cluster.State
	logger  hclog.Logger

	mu  sync.Mutex
	all map[*rpcserver.Conn]bool // true if it was open while this node led or knew no leader; guarded by mu
}

// track registers a new connection if it is a client's. The result unregisters it.
func (c *clients) track(conn *rpcserver.Conn) (closed func()) {
	if conn.AuthInfo().(peerInfo).identity.Role != tlsconf.RoleClient {
		return func() {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = make(map[*rpcserver.Conn]bool)
	}
	leader := c.replica.View().LeaderID // under mu, so that markAll cannot run in between
	c.all[conn] = leader == "" || leader == c.self
	return func() { c.remove(conn) }
}

func (c *clients) remove(cc *rpcserver.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.all, cc)
}

// markAll marks all connections as having to reconnect once another node leads. It is called while this node leads,
// because the clients then produce here.
func (c *clients) markAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for cc := range c.all {
		c.all[cc] = true
	}
}

// popMarked removes and returns a connection whose client must reconnect, or nil if there is none.
func (c *clients) popMarked() *rpcserver.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	for cc, due := range c.all {
		if due {
			delete(c.all, cc)
			return cc
		}
	}
	return nil
}

// followLeader makes clients reconnect after another node has become leader, one at a time and in no
// particular order. It runs until done is closed.
func (c *clients) followLeader(done <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	moved := false // true while the timer for the GOAWAYs runs
	sent := 0
	for {
		changed := c.replica.Changes()
		v := c.replica.View()
		switch {
		case v.LeaderID == c.self:
			c.markAll()
			moved = false
		case v.LeaderID == "":
			// A client that reconnected now would learn no leader, and would not ask again.
			moved = false
		case !moved:
			moved = true
			timer.Reset(goAwayDelay)
		}
		if !moved {
			timer.Stop()
		}
		select {
		case <-changed:
		case <-timer.C:
			if cc := c.popMarked(); cc != nil {
				sent++
				cc.Drain("leadership has moved")
				timer.Reset(goAwayInterval)
			} else if sent > 0 {
				c.logger.Info("this node makes its clients reconnect, because leadership has moved", "leader", v.LeaderID, "clients", sent)
				sent = 0
			}
		case <-done:
			return
		}
	}
}
