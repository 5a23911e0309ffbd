package agent

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/autopilot"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/server"
)

func (a *Agent) openGossip() error {
	bind, err := a.withOldPort(a.cfg.GossipAddr(), func(old Addrs) string { return old.Gossip })
	if err != nil {
		return err
	}
	// The system may choose the port, so gossip adds the one that it got.
	host, err := a.cfg.AdvertiseHost()
	if err != nil {
		return err
	}
	keys, err := a.cfg.GossipKeys()
	if err != nil {
		return err
	}
	rpc, err := a.advertised(a.addrs.RPC)
	if err != nil {
		return err
	}
	a.gossip, err = membership.Open(membership.Config{
		ID:            a.id,
		Role:          membership.RoleStorage,
		BindAddr:      bind,
		AdvertiseAddr: net.JoinHostPort(host, "0"),
		Label:         a.tls.Identity().Cluster,
		Key:           keys[0],
		OtherKeys:     keys[1:],
		KeyringPath:   filepath.Join(a.cfg.DataDir, "gossip.keyring"),
		RetryJoin:     a.cfg.RetryJoin,
		Names:         a.names,
		SnapshotPath:  filepath.Join(a.cfg.DataDir, "gossip.snapshot"),
		Tags: membership.Tags{
			RPCAddr:  rpc,
			HasState: a.replica.HasState(),
			Expect:   a.cfg.BootstrapExpect,
			Version:  a.deps.Version,
			Cluster:  a.replica.View().ClusterID,
		},
		Ask:        a.askRival,
		IsGone:     a.isRemoved,
		Logger:     a.logger.Named("gossip"),
		Registerer: a.deps.Registry,
	})
	if err != nil {
		return explainPort("ports.gossip", err)
	}
	a.closers.push(a.gossip)
	a.addrs.Gossip = a.gossip.Addr()
	return nil
}

// forgetInterval is the time between two attempts to make gossip forget a node.
const forgetInterval = 5 * time.Second

// forgetRemovedNodes makes gossip forget removed nodes, while this node leads: the failed storage nodes that
// are not in Raft's configuration. Their ids never come back, and every proxy would otherwise
// count them as down for days.
func (a *Agent) forgetRemovedNodes(ctx context.Context) error {
	retry := wait.NewTicker(forgetInterval)
	defer retry.Stop()
	for {
		gossip, raft := a.gossip.Changes(), a.replica.Changes()
		if v := a.replica.View(); v.IsLeader && v.Ready {
			for _, m := range a.gossip.Members() {
				if m.State != membership.Failed || m.Role != membership.RoleStorage || m.Cluster != v.ClusterID || !a.isRemoved(m.ID) {
					continue
				}
				if ctx.Err() != nil {
					return nil // each Forget takes seconds
				}
				a.logger.Info("making gossip forget a node that was removed", "node", m.ID)
				if err := a.gossip.Forget(m.ID); err != nil && ctx.Err() == nil {
					a.logger.Warn("gossip still knows a node that was removed; trying again", "node", m.ID, "err", err)
				}
			}
		}
		select {
		case <-gossip:
		case <-raft:
		case <-retry.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (a *Agent) openAutopilot() error {
	a.pilot = autopilot.New(autopilot.Config{
		ID:      a.id,
		Replica: a.replica,
		Members: a.gossip.Members,
		Stats:   a.fetchHealth,

		KeepDead:  !a.cfg.Autopilot.CleanupDeadServers,
		Grace:     a.cfg.Autopilot.DeadServerGrace,
		MinQuorum: a.cfg.Autopilot.MinQuorum,

		Logger: a.logger,
	})
	return nil
}

// autopilotState returns autopilot's view of the servers' health, or nil while this node does not lead.
func (a *Agent) autopilotState() *nodev1.Autopilot {
	st := a.pilot.State()
	if st == nil {
		return nil
	}
	out := &nodev1.Autopilot{Healthy: st.Healthy, FailureTolerance: uint32(max(st.FailureTolerance, 0))}
	for _, h := range st.Servers {
		out.Servers = append(out.Servers, serverHealth(h))
	}
	return out
}

func serverHealth(h autopilot.Server) *nodev1.ServerHealth {
	contact := int64(-1) // otherwise -1 ns would become 0 ms
	if h.LastContact >= 0 {
		contact = h.LastContact.Milliseconds()
	}
	return &nodev1.ServerHealth{
		Id: h.ID, Voter: h.Voter, Leader: h.Leader, Gossip: h.Gossip, Healthy: h.Healthy,
		StableMs: h.Stable.Milliseconds(), LastContactMs: contact,
		LastIndex: h.LastIndex, LastTerm: h.LastTerm, DeadMs: h.Dead.Milliseconds(),
	}
}

// checkPeer returns nil if a node with that id answers, and its disk is above the reserve.
func (a *Agent) checkPeer(ctx context.Context, id string) error {
	st, err := a.stats(ctx, id)
	switch {
	case err != nil:
		return err
	case st.GetNodeId() != id:
		return fmt.Errorf("%s has answered for %s", st.GetNodeId(), id)
	case st.GetDiskLow():
		return server.ErrDiskLow
	}
	return nil
}

// fetchHealth asks another node for what autopilot needs to know. It also notes that node's clock and
// settings, for retention.
func (a *Agent) fetchHealth(ctx context.Context, id string) (autopilot.Stats, error) {
	sent := time.Now()
	st, err := a.stats(ctx, id)
	switch {
	case apierr.Answered(err):
		return autopilot.Stats{}, fmt.Errorf("stats of %s: %w: %w", id, autopilot.ErrRefused, err)
	case err != nil:
		return autopilot.Stats{}, fmt.Errorf("stats of %s: %w", id, err)
	}
	if got := st.GetNodeId(); got != id { // a new node under the old name and address
		return autopilot.Stats{}, fmt.Errorf("stats of %s: %s answered", id, got)
	}
	a.noteRetention(id, st.GetRetention())
	if ns := st.GetClockUnixNano(); ns != 0 {
		a.replica.NoteClock(id, time.Unix(0, ns), sent, time.Now())
	}
	contact := time.Duration(st.GetLastContactMs()) * time.Millisecond
	return autopilot.Stats{LastContact: contact, LastIndex: st.GetLastIndex(), LastTerm: st.GetLastTerm()}, nil
}
