package devcluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/agent"
)

// Agent returns the node's agent, or nil while it is killed.
func (n *Node) Agent() *agent.Agent {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.agent
}

// Running returns whether the node runs.
func (n *Node) Running() bool { return n.Agent() != nil }

// Config returns the node's configuration.
func (n *Node) Config() config.Node { return n.config }

// Addr returns the host:port of the node's RPC listener, or "" while it is killed.
func (n *Node) Addr() string {
	if a := n.Agent(); a != nil {
		return a.Addr()
	}
	return ""
}

// Revive starts a node that does not run, with its old data and addresses.
func (n *Node) Revive() error {
	// This locks the other nodes. Under n.mu, two concurrent calls could deadlock.
	others := n.cluster.gossipAddrs(n)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.agent != nil {
		return fmt.Errorf("%s runs already", n.Name)
	}
	conf := n.config
	conf.RetryJoin = others
	a, err := agent.Open(conf, agent.Deps{
		Logger:     n.cluster.opt.Logger.Named(n.Name),
		Registry:   n.cluster.opt.registry(n.Name),
		Tracing:    n.cluster.opt.tracing(n.Name),
		Version:    n.cluster.opt.Version,
		FS:         n.cluster.opt.Disks[n.Name],
		Listen:     n.link.listen,
		Dial:       n.link.dial,
		Nameserver: n.cluster.opt.Nameserver,
		Clock:      n.cluster.opt.Clocks[n.Name],
	})
	if err != nil {
		return fmt.Errorf("devcluster: %s: %w", n.Name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	n.agent = a
	n.end = cancel
	n.ended = ended
	n.cluster.announceNodeChange()
	n.cluster.wg.Go(func() {
		defer close(ended)
		err := a.Run(ctx)
		if errors.Is(err, agent.ErrClosed) {
			return // killed
		}
		n.cluster.recordFailure(n.Name, err)
		n.cluster.recordFailure(n.Name, a.Close())
		n.mu.Lock()
		defer n.mu.Unlock()
		// The node may have been killed and revived meanwhile, and its new agent must stay.
		if n.agent == a {
			n.agent = nil
			n.cluster.announceNodeChange()
		}
	})
	return nil
}

// Kill stops the node as a crash would. Its data stays.
func (n *Node) Kill() error {
	n.mu.Lock()
	a, ended := n.agent, n.ended
	n.agent = nil
	n.mu.Unlock()
	if a == nil {
		return fmt.Errorf("%s does not run", n.Name)
	}
	n.cluster.announceNodeChange()
	// Close and wait outside n.mu, which the goroutine of Run may need before it ends.
	err := a.Close()
	<-ended
	return err
}

// Stop makes the node drain and end, as SIGTERM does: it hands leadership over and lets calls
// finish. If the node does not run, Stop does nothing.
func (n *Node) Stop() {
	n.mu.Lock()
	a := n.agent
	end := n.end
	ended := n.ended
	n.mu.Unlock()
	if a == nil {
		return
	}
	end()
	<-ended
}

// Partition breaks all connections between the node and the others, including proxies, until
// Heal. Gossip continues.
func (n *Node) Partition() {
	n.link.cut()
	n.cluster.announceNodeChange()
}

// Block refuses connections to the node, as a firewall rule for its port does, and breaks the
// existing ones, until Heal. Connections that the node has opened itself continue.
func (n *Node) Block() { n.link.block() }

// Heal ends a Partition or a Block.
func (n *Node) Heal() {
	n.link.heal()
	n.cluster.announceNodeChange()
}

// Lag delays each message from the other nodes to this one by d, so that this node lags by that time. Messages from
// this node, and from proxies and clients, are not delayed. 0 ends the delay.
func (n *Node) Lag(d time.Duration) {
	if addr := n.Addr(); d > 0 {
		n.cluster.lags.Store(addr, d)
	} else {
		n.cluster.lags.Delete(addr)
	}
}

// Partitioned returns whether the node is cut off by Partition.
func (n *Node) Partitioned() bool { return n.link.isDown() }
