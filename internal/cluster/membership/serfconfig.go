package membership

import (
	"log"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// ExchangeInterval is how often a member exchanges its whole list with another over TCP. Above 32 members, each
// doubling adds that time once more. If UDP is blocked, news spreads only this way (watchUDP).
const ExchangeInterval = 10 * time.Second

// serfConfig returns Serf's LAN profile, with faster probes for nodes and slower gossip for proxies. Members learn of a
// node's change in about a fifth of a second, and of its failure in two to three seconds.
func (g *Gossip) serfConfig(cfg Config, tags map[string]string, std *log.Logger, adv hostPort, port int) *serf.Config {
	c := serf.DefaultConfig()
	c.NodeName = cfg.ID
	c.Tags = tags
	c.EventCh = g.events
	c.Logger, c.LogOutput = std, nil
	c.DisableCoordinates = true            // unused
	c.EnableNameConflictResolution = false // moved.go says why
	c.MinQueueDepth = 4096                 // queues grow with the cluster and drop nothing
	c.ReconnectInterval = 5 * time.Second
	c.ReconnectTimeout = 72 * time.Hour
	c.ReconnectTimeoutOverride = reconnectTimeout{}
	c.Merge = guard{g: g, ownAddr: adv.String()}

	ml := memberlist.DefaultLANConfig()
	ml.Logger, ml.LogOutput = std, nil
	ml.BindPort = port // also the port of join addresses without one
	ml.AdvertiseAddr = adv.host
	ml.AdvertisePort = adv.port
	if cfg.Role == RoleProxy {
		// A proxy learns of changes from the nodes, so it probes rarely. But it accepts a node's new address only
		// after it has declared the old one dead, and if all nodes have moved, no member confirms its suspicions.
		// These settings keep failed probes and missing confirmations from lengthening its timeouts.
		ml.SuspicionMult = 3
		ml.SuspicionMaxTimeoutMult = 1
		ml.AwarenessMaxMultiplier = 1
		// Each tick wakes an idle proxy. With four to nine members, one tick is enough to send a message.
		ml.GossipInterval = 500 * time.Millisecond
		ml.RetransmitMult = ml.GossipNodes
		c.LeavePropagateDelay = 600 * time.Millisecond // three rounds of the nodes' gossip
	} else {
		// Each probe wakes two members. A suspicion lasts 1.5 s if another member confirms it, and 4.5 s otherwise.
		ml.ProbeInterval = 500 * time.Millisecond
		ml.ProbeTimeout = 200 * time.Millisecond
		ml.SuspicionMult = 3
		ml.SuspicionMaxTimeoutMult = 3
		ml.AwarenessMaxMultiplier = 4
	}
	ml.PushPullInterval = ExchangeInterval
	// A dead member may come back at another address at once. Two processes with one id are told
	// apart in moved.go, not by the address.
	ml.DeadNodeReclaimTime = time.Millisecond
	ml.EnableCompression = false // it allocates 64 KiB for each packet; members read both forms
	ml.Label = cfg.Label
	ml.Keyring = g.ring
	c.MemberlistConfig = ml
	return c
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

// hideKeyring makes a running Serf refuse its key queries, with which any holder of a gossip key could read and replace
// this member's keys. Serf has no setting for that. It looks the keyring up in c for each query, while memberlist keeps the
// configuration that it was created with. So only Serf gets a copy without the keyring.
func hideKeyring(c *serf.Config) {
	withoutKeys := *c.MemberlistConfig
	withoutKeys.Keyring = nil
	c.MemberlistConfig = &withoutKeys
}
