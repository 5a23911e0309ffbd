package agent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// Status is the answer of /api/status on the admin server.
type Status struct {
	ID        string   `json:"id"`
	Version   string   `json:"version"`
	ClusterID string   `json:"cluster_id,omitempty"`
	State     string   `json:"state"` // idle, follower, candidate, leader, shutdown
	Term      uint64   `json:"term"`
	LeaderID  string   `json:"leader_id,omitempty"`
	Unreached []string `json:"unreached_ids,omitempty"` // nodes that this one cannot connect to, its leader among them
	Ready     bool     `json:"ready"`
	Reasons   []string `json:"reasons"`     // why not ready
	Next      uint64   `json:"next_offset"` // the readable range of the topic "default" is [lowest, next)
	Lowest    uint64   `json:"lowest_offset"`
	Position  uint64   `json:"position"` // the number of records ever appended to all topics
	Topics    Topics   `json:"topics"`
	LogBytes  int64    `json:"log_bytes"`
	Damaged   uint64   `json:"damaged_entries"`   // unreadable entries, to be repaired from peers
	Repairs   string   `json:"repairs,omitempty"` // what the current repair waits for
	Scrubbed  uint64   `json:"scrubbed_bytes"`    // since the node started
	Scrubs    uint64   `json:"scrub_passes"`
	DiskFree  uint64   `json:"disk_free_bytes"` // that the node may still write
	DiskLow   bool     `json:"disk_low"`        // below the reserve
	Addrs     Addrs    `json:"addresses"`
	Member    string   `json:"member,omitempty"` // the node's path in ZooKeeper, if it is registered there
	Members   []Member `json:"members"`

	// Deprecated: Use Next.
	Visible uint64 `json:"-"`
}

// Topics sums up the topics.
type Topics struct {
	Enabled  bool     `json:"enabled"`              // versions without topics cannot read the data
	Count    int      `json:"count"`                // besides "default"
	Holder   string   `json:"holds_most,omitempty"` // the topic that holds most disk space
	Held     uint64   `json:"held_bytes"`
	Warnings []string `json:"warnings"`
}

func (a *Agent) topicsStatus() Topics {
	topics := a.replica.Topics()
	s := Topics{Enabled: topics.IsEnabled(), Count: topics.Usage().Topics}
	s.Warnings = slices.AppendSeq([]string{}, maps.Values(a.usage.Load().warnings))
	slices.Sort(s.Warnings)
	if t, ok := topics.Holder(); ok {
		if extent, err := topics.Extent(t); err == nil {
			s.Holder, s.Held = t.Name, extent.Held
		}
	}
	return s
}

// Member is one member of gossip.
type Member struct {
	ID       string `json:"id"`
	Role     string `json:"role"`
	State    string `json:"gossip"` // alive, failed or left
	Address  string `json:"address,omitempty"`
	Voter    bool   `json:"voter"` // in the Raft configuration, with a vote
	Draining bool   `json:"draining"`
	Version  string `json:"version,omitempty"`
	// OldID is the id under which this node is still in the Raft configuration, after it has come
	// back with an empty data directory. It cannot join before that id is removed. Empty: there
	// is none.
	OldID string `json:"old_id,omitempty"`
}

func (a *Agent) status() Status {
	v, st := a.replica.View(), a.replica.Stats()
	voter := make(map[string]bool, len(v.Peers))
	for _, p := range v.Peers {
		voter[p.ID] = p.Voter
	}
	s := Status{
		ID: a.id, Version: a.deps.Version, ClusterID: v.ClusterID, State: string(v.State), Term: v.Term, LeaderID: v.LeaderID, Unreached: v.Unreached,
		Reasons: append([]string{}, a.NotReady()...), Position: uint64(st.Next), Topics: a.topicsStatus(), LogBytes: st.LogBytes,
		Damaged: st.Damaged, Repairs: a.replica.WaitsFor(), Scrubbed: st.Scrub.Bytes, Scrubs: st.Scrub.Passes,
		DiskFree: st.DiskFree, DiskLow: st.DiskLow, Addrs: a.addrs, Member: a.registeredPath(), Members: []Member{},
	}
	s.Lowest, s.Next = a.defaultOffsets()
	s.Visible = s.Next
	s.Ready = len(s.Reasons) == 0
	for _, m := range a.gossip.Members() {
		addr := m.RPCAddr
		if m.Role != membership.RoleStorage || addr == "" {
			addr = m.GossipAddr
		}
		s.Members = append(s.Members, Member{
			ID: m.ID, Role: string(m.Role), State: m.State.String(), Address: addr,
			Voter: voter[m.ID], Draining: m.Draining, Version: m.Version,
		})
	}
	setOldIDs(s.Members, v.Peers)
	return s
}

// setOldIDs sets OldID of each live storage member that is not in the Raft configuration, if the configuration has a
// peer with the same name. It ignores a peer that is alive, since then two running processes share the name.
func setOldIDs(members []Member, configured []replica.Peer) {
	alive := map[string]bool{}
	for _, m := range members {
		alive[m.ID] = m.State == membership.Alive.String()
	}
	isConfigured := func(id string) bool {
		return slices.ContainsFunc(configured, func(p replica.Peer) bool { return p.ID == id })
	}
	for i := range members {
		m := &members[i]
		if m.Role != string(membership.RoleStorage) || !alive[m.ID] || isConfigured(m.ID) {
			continue
		}
		for _, p := range configured {
			if !alive[p.ID] && identity.NameOf(p.ID) == identity.NameOf(m.ID) {
				m.OldID = p.ID
			}
		}
	}
}

// NotReady returns the reasons why this node cannot serve. There are none if it can.
func (a *Agent) NotReady() []string {
	v := a.replica.View()
	switch {
	case v.ClusterID == "" || !a.replica.HasState() && v.State != replica.StateIdle:
		return []string{"in no cluster yet: " + a.currentWaitReason()}
	case v.Draining:
		return []string{"draining"}
	case v.State == replica.StateIdle && a.replica.WaitsFor() != "":
		return []string{"repairing: " + a.replica.WaitsFor()}
	}
	for _, p := range v.Peers {
		if !v.Ready && p.ID != a.id && strings.HasSuffix(p.ID, a.id[len(a.id)-identity.SuffixLen:]) {
			return []string{fmt.Sprintf("its data belongs to the node %s, but its certificate names %s. If the data is a copy, "+
				"start with an empty directory. Otherwise use that node's certificate, or import the backup with -name %[2]s", p.ID, identity.NameOf(a.id))}
		}
	}
	if why := a.removalReason.Load(); why != nil {
		return []string{"not part of the cluster any more: " + *why}
	}
	if !v.Ready && v.LeaderID != "" && slices.Contains(v.Unreached, v.LeaderID) {
		return []string{"has not caught up with a leader since it started: it cannot connect to " + v.LeaderID + ", which leads, to ask how far the log goes"}
	}
	if !v.Ready {
		if why := a.replica.WithheldVote(); why != "" {
			return []string{why}
		}
		return []string{"has not caught up with a leader since it started" + a.aloneReason()}
	}
	return nil
}

// notVoterReasons returns the reasons why this node does not count for the majority that acknowledges records.
func (a *Agent) notVoterReasons() []string {
	switch {
	case !slices.ContainsFunc(a.replica.View().Peers, func(p replica.Peer) bool { return p.ID == a.id && p.Voter }):
		return []string{"does not vote yet"}
	case a.replica.Stats().RefusesRecords:
		return []string{"refuses the leader's records: its disk is almost full"}
	}
	return nil
}

// Follow calls f at once, and again whenever NotReady may have changed, until ctx ends. It does not call f if the only
// change is in what a repair or a withheld vote waits for. Only one goroutine at a time may call Follow.
func (a *Agent) Follow(ctx context.Context, f func()) {
	for {
		changed := a.replica.Changes()
		f()
		select {
		case <-changed:
		case <-a.readiness:
		case <-ctx.Done():
			return
		}
	}
}

// aloneReason returns the text to add to a reason if gossip sees no other live node, and "" otherwise.
func (a *Agent) aloneReason() string {
	if len(a.aliveNodes()) > 0 {
		return ""
	}
	why := "; no other node is alive in gossip (retry_join)"
	if err := a.gossip.Refused(); err != nil {
		why += ": " + err.Error()
	}
	return why
}

// Addr returns the host:port that the RPC listener has bound.
func (a *Agent) Addr() string { return a.addrs.RPC }

// GossipAddr returns the host:port that gossip has bound.
func (a *Agent) GossipAddr() string { return a.addrs.Gossip }

// AdminAddr returns the host:port that the admin server has bound.
func (a *Agent) AdminAddr() string { return a.addrs.Admin }

// View returns the cluster as this node sees it.
func (a *Agent) View() replica.View { return a.replica.View() }

// Changes returns a channel that is closed when View changes. Call Changes before View, so that no change is missed.
func (a *Agent) Changes() <-chan struct{} { return a.replica.Changes() }
