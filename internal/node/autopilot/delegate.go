package autopilot

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	lib "github.com/hashicorp/raft-autopilot"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/replica/state/identity"
)

// delegate is the adapter through which the library, hashicorp/raft-autopilot, learns about the cluster.
type delegate struct {
	cfg    Config
	stable *stability
	states chan *lib.State // capacity 1: the newest state, until Pilot.lead receives it
	// lowDisks has the ids of the servers that reported a low disk last. The library does not learn of them, so no decision changes.
	lowDisks atomic.Pointer[[]string]
}

// AutopilotConfig turns the library's removal of dead servers off, because the library also
// treats servers as dead that gossip has merely not seen. See cleanup for our rule.
func (d *delegate) AutopilotConfig() *lib.Config {
	return &lib.Config{
		CleanupDeadServers:      false,
		LastContactThreshold:    maxContactAge,
		MaxTrailingLogs:         maxTrailingEntries,
		ServerStabilizationTime: d.cfg.Stabilization,
	}
}

// NotifyState passes on the library's newest state. Only one goroutine calls it.
func (d *delegate) NotifyState(st *lib.State) {
	d.stable.note(time.Now(), st)
	// Drop an unread state, or the send would block the library while the pilot waits for a removal.
	select {
	case <-d.states:
	default:
	}
	d.states <- st
}

// RemoveFailedServer does nothing. The library does not call it while CleanupDeadServers is off.
func (d *delegate) RemoveFailedServer(*lib.Server) {}

// KnownServers returns the servers in Raft's configuration and the storage members of gossip. The
// health of a server that gossip has not seen is unknown: it does not count as gone.
func (d *delegate) KnownServers() map[raft.ServerID]*lib.Server {
	v := d.cfg.Replica.View()
	known := make(map[raft.ServerID]*lib.Server)
	add := func(id string) *lib.Server {
		s := known[raft.ServerID(id)]
		if s == nil {
			s = &lib.Server{
				ID: raft.ServerID(id), Name: identity.NameOf(id), Address: raft.ServerAddress(id),
				NodeStatus: lib.NodeUnknown, NodeType: lib.NodeVoter, RaftVersion: 3, IsLeader: id == v.LeaderID,
			}
			known[s.ID] = s
		}
		return s
	}
	for _, p := range v.Peers {
		add(p.ID)
	}
	for _, m := range d.cfg.Members() {
		if m.Role != membership.RoleStorage {
			continue
		}
		s := add(m.ID)
		s.Version = m.Version
		if m.State == membership.Alive {
			s.NodeStatus = lib.NodeAlive
		} else {
			s.NodeStatus = lib.NodeFailed
		}
	}
	add(d.cfg.ID).NodeStatus = lib.NodeAlive // gossip may not show this node yet
	return known
}

// FetchServerStats asks all live servers at the same time. A server that fails to respond counts
// as unhealthy.
func (d *delegate) FetchServerStats(ctx context.Context, servers map[raft.ServerID]*lib.Server) map[raft.ServerID]*lib.ServerStats {
	var mu sync.Mutex
	stats := make(map[raft.ServerID]*lib.ServerStats) // guarded by mu
	var lowDisks []string                             // guarded by mu
	put := func(id raft.ServerID, s Stats) {
		mu.Lock()
		defer mu.Unlock()
		stats[id] = &lib.ServerStats{LastContact: s.LastContact, LastIndex: s.LastIndex, LastTerm: s.LastTerm}
		if s.IsDiskLow {
			lowDisks = append(lowDisks, string(id))
		}
	}
	inRaft := make(map[raft.ServerID]bool)
	for _, p := range d.cfg.Replica.View().Peers {
		inRaft[raft.ServerID(p.ID)] = true
	}
	var wg sync.WaitGroup
	for id, s := range servers {
		switch {
		case string(id) == d.cfg.ID:
			own := d.cfg.Replica.Stats()
			put(id, Stats{LastIndex: own.LastIndex, LastTerm: own.LastTerm, IsDiskLow: own.DiskLow})
		case s.NodeStatus == lib.NodeAlive && inRaft[id]:
			wg.Go(func() {
				got, err := d.cfg.Stats(ctx, string(id))
				if err != nil {
					got = Stats{LastContact: -1} // without an entry, the library would use the old one
				}
				put(id, got)
			})
		}
	}
	wg.Wait()
	d.lowDisks.Store(&lowDisks)
	return stats
}
