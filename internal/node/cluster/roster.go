// Package cluster handles a node's membership: it begins or joins a cluster, tracks the other nodes, and says whether
// this node is ready to serve.
package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/node/nodedir"
	"github.com/logd-io/logd/internal/replica"
)

// Roster knows the other nodes from gossip and from Raft's configuration, and keeps gossip in step with Raft.
type Roster struct {
	ID      string // this node's id
	Book    *nodedir.AddressBook
	Gossip  membership.Participant
	Replica interface {
		View() replica.View
		Changes() <-chan struct{}
		Peers() []replica.Peer
		HasState() bool
	}
	Logger hclog.Logger
}

// isOtherNode reports whether m is another storage node, and in the given state.
func (r *Roster) isOtherNode(m membership.Member, state membership.State) bool {
	return m.ID != r.ID && m.Role == membership.RoleStorage && m.State == state
}

// AliveNodes returns the ids of the other storage nodes that gossip sees alive.
func (r *Roster) AliveNodes() (ids []string) {
	for _, m := range r.Gossip.Members() {
		if r.isOtherNode(m, membership.Alive) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// isJoinable returns whether this node can send a Join to m: m is another live storage node with Raft state, so it can
// name the leader. A member at this node's own address does not count. It is the id that this node had before it lost
// its data, which gossip still remembers.
func (r *Roster) isJoinable(m membership.Member) bool {
	hasOtherAddress := m.RPCAddr != "" && m.RPCAddr != r.Book.Address(r.ID)
	return r.isOtherNode(m, membership.Alive) && m.HasState && hasOtherAddress
}

// Witnesses returns the other nodes of this node's cluster that, according to gossip, are alive and have Raft state.
func (r *Roster) Witnesses() (ids []string) {
	cluster := r.Replica.View().ClusterID
	for _, m := range r.Gossip.Members() {
		if r.isJoinable(m) && m.Cluster == cluster {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// HasOtherVoters returns whether v has a voter besides this node.
func (r *Roster) HasOtherVoters(v replica.View) bool {
	return slices.ContainsFunc(v.Peers, func(p replica.Peer) bool { return p.Voter && p.ID != r.ID })
}

// IsRemoved returns whether a node is missing from the Raft configuration. A change of gossip keys need not wait for
// such a node: a removed node never comes back under its id, and a node that has not joined yet gets the gossip keys from its
// own settings.
func (r *Roster) IsRemoved(id string) bool {
	peers := r.Replica.Peers()
	// The list is empty while Raft does not run. Every node would then seem removed.
	return len(peers) > 0 && !slices.ContainsFunc(peers, func(p replica.Peer) bool { return p.ID == id })
}

// failedNodesText returns a text that names the failed nodes with state that gossip knows.
func (r *Roster) failedNodesText() string {
	var gone []string
	for _, m := range r.Gossip.Members() {
		if r.isOtherNode(m, membership.Failed) && m.HasState {
			gone = append(gone, m.ID)
		}
	}
	if len(gone) == 0 {
		return ""
	}
	return "; nodes with state that do not respond: " + strings.Join(gone, ", ") +
		". This node will not bootstrap a second cluster: start one of them, or see 'logd recover'. If all their data is lost, restart every node and proxy that remembers them, all at the same time"
}

// aloneReason returns the text to add to a reason if gossip sees no other live node, and "" otherwise.
func (r *Roster) aloneReason() string {
	if len(r.AliveNodes()) > 0 {
		return ""
	}
	why := "; no other node is alive in gossip (retry_join)"
	if err := r.Gossip.Refused(); err != nil {
		why += ": " + err.Error()
	}
	return why
}

// Sync updates the address book from gossip, and this node's tags from the replica.
func (r *Roster) Sync(ctx context.Context) error {
	for {
		gossip := r.Gossip.Changes()
		raft := r.Replica.Changes()
		if err := r.Book.Learn(r.Gossip.Members()); err != nil {
			r.Logger.Warn("the addresses of the other nodes cannot be saved", "node", r.ID, "err", err)
		}
		v := r.Replica.View()
		state := r.Replica.HasState()
		r.Gossip.SetTags(func(t *membership.Tags) {
			t.Cluster = v.ClusterID
			t.HasState = state
			// The agent sets this tag at its shutdown, and the replica's view must not clear it.
			t.Draining = t.Draining || v.Draining
		})
		select {
		case <-gossip:
		case <-raft:
		case <-ctx.Done():
			return nil
		}
	}
}

// forgetInterval is the time between two attempts to make gossip forget a node.
const forgetInterval = 5 * time.Second

// ForgetRemoved makes gossip forget removed nodes, while this node leads: the failed storage nodes that
// are not in Raft's configuration. Their ids never come back, and every proxy would otherwise
// count them as down for days.
func (r *Roster) ForgetRemoved(ctx context.Context) error {
	retry := wait.NewTicker(forgetInterval)
	defer retry.Stop()
	for {
		gossip := r.Gossip.Changes()
		raft := r.Replica.Changes()
		// A follower's configuration may lack a new member, which would then seem removed.
		if v := r.Replica.View(); v.IsLeader && v.Ready {
			for _, m := range r.Gossip.Members() {
				if !r.isOtherNode(m, membership.Failed) || m.Cluster != v.ClusterID || !r.IsRemoved(m.ID) {
					continue
				}
				if ctx.Err() != nil {
					return nil // each Forget takes seconds
				}
				r.Logger.Info("making gossip forget a node that was removed", "node", m.ID)
				if err := r.Gossip.Forget(m.ID); err != nil && ctx.Err() == nil {
					r.Logger.Warn("gossip still knows a node that was removed; trying again", "node", m.ID, "err", err)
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

// AnnounceDisk keeps the tag of a low disk up to date, so that every node's list of members shows it.
func (r *Roster) AnnounceDisk(ctx context.Context, isLow func() bool) error {
	tick := wait.NewTicker(readyPollInterval)
	defer tick.Stop()
	for wasLow := false; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if low := isLow(); low != wasLow {
			wasLow = low
			r.Gossip.SetTags(func(t *membership.Tags) { t.DiskLow = low })
		}
	}
}
