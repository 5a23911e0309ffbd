// Package cluster handles the RPCs about nodes: their status, their membership, their gossip keys and their repair.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// probeTimeout limits the wait for the voters to confirm that they are alive.
const probeTimeout = 2 * time.Second

// A removal that waits for packs is tried again after packsPause, for up to packsTimeout.
const (
	packsPause   = time.Second
	packsTimeout = time.Minute
)

// Raft is what Members needs of a replica.Replica.
type Raft interface {
	View() replica.View
	Changes() <-chan struct{}
	ReadIndex(ctx context.Context) (record.Position, error)
	Peers() []replica.Peer
	AddNonvoter(ctx context.Context, id string) error
	RemovePeerFrom(ctx context.Context, id string, peers []replica.Peer) error
	ForceRemovePeerFrom(ctx context.Context, id string, peers []replica.Peer) error
	Transfer(ctx context.Context, target string) error
	PassTransfer(ctx context.Context, target string) (leader string, err error)
	ForceVote(ctx context.Context) (replica.ForcedVote, error)
	Topics() *catalog.Catalog
	Upgrade(ctx context.Context) error
	CheckUpgrade(ctx context.Context) (effects []string, err error)
}

// Promises keeps the node's one promise about its cluster (package bootstrap).
type Promises interface {
	// Grant returns when the promise is on disk. It grants an identical promise again, and
	// refuses a different one.
	Grant(ctx context.Context, clusterID, initiator string, servers []string) error
}

// Members changes which nodes belong to the cluster, and which one leads.
type Members struct {
	NodeID   string
	Replica  Raft
	Promises Promises
	Streams  *call.Supervisor
	Address  func(id string) string
	Probe    func(ctx context.Context, id string) error // nil: no node is probed before a removal
	Logger   hclog.Logger

	removeMu sync.Mutex // held while a RemovePeer checks the voters and then changes the configuration
	joinMu   sync.Mutex // held while a Join reads and then changes the configuration
}

// checkLeader returns NotLeader unless this node leads and has applied an entry of its own term.
func (m *Members) checkLeader() error {
	v := m.Replica.View()
	if v.IsLeader {
		return nil
	}
	leader := v.LeaderID
	if leader == m.NodeID {
		leader = "" // elected, but not yet ready to serve as leader
	}
	return apierr.NotLeader{Leader: leader, Address: m.Address(leader), Term: v.Term}
}

// Join adds the caller's node to the configuration as a non-voter. A node that is already in it keeps its
// role, and a removed node is refused.
func (m *Members) Join(ctx context.Context, req *nodev1.JoinRequest) (*nodev1.JoinResponse, error) {
	name := call.CallerOf(ctx).Identity.Name
	if err := checkIDOf("id", req.GetId(), name); err != nil {
		return nil, err
	}
	// Two nodes with one name must not both pass the check of the configuration below.
	m.joinMu.Lock()
	defer m.joinMu.Unlock()
	if err := m.checkLeader(); err != nil {
		return nil, err
	}
	v := m.Replica.View()
	if got := req.GetClusterId(); got != "" && got != v.ClusterID {
		return nil, apierr.Invalid{Field: "cluster_id", Why: fmt.Sprintf(
			"%s belongs to cluster %s, this is %s: check which cluster it should join, or move its data_dir aside so that it joins as a new node", req.GetId(), got, v.ClusterID)}
	}
	for _, p := range v.Peers {
		switch {
		case p.ID == req.GetId():
			// A member repeats its request after a lost response, and to learn whether it was removed.
			return &nodev1.JoinResponse{ClusterId: v.ClusterID}, nil
		case isIDOf(p.ID, name):
			// Certificates prove only the name. With two ids, one holder could count as two members.
			why := fmt.Sprintf("%s is in the configuration as %s; remove that id first: logd operator raft remove-peer %s", name, p.ID, p.ID)
			if at := m.Address(m.NodeID); at != "" {
				why += " -address " + at // the joining node cannot forward the command to the leader
			}
			return nil, apierr.Invalid{Field: "id", Why: why}
		}
	}
	// A node has a cluster id only if it was once in the configuration, so this one seems to have been removed. But a
	// leader that is deposed without knowing it may have missed the node's addition, so confirm leadership first.
	if req.GetClusterId() != "" {
		if _, err := m.Replica.ReadIndex(ctx); err != nil {
			return nil, fmt.Errorf("join %s: %w", req.GetId(), err)
		}
		if slices.ContainsFunc(m.Replica.Peers(), func(p replica.Peer) bool { return p.ID == req.GetId() }) {
			return &nodev1.JoinResponse{ClusterId: v.ClusterID}, nil
		}
		return nil, apierr.Invalid{Field: "id", Why: fmt.Sprintf(
			"%s was removed from the cluster, and a removed id does not come back: stop it and move its data_dir aside, then it joins as a new node", req.GetId())}
	}
	if err := m.Replica.AddNonvoter(ctx, req.GetId()); err != nil {
		return nil, err
	}
	m.Logger.Info("node joined as non-voter", "node", req.GetId(), "address", req.GetRpcAddr())
	return &nodev1.JoinResponse{ClusterId: v.ClusterID}, nil
}

// checkIDOf refuses the node id in a request's field unless the id belongs to the name in the caller's certificate.
func checkIDOf(field, id, name string) error {
	if isIDOf(id, name) {
		return nil
	}
	return apierr.Invalid{Field: field, Why: fmt.Sprintf("the id %q does not belong to %s, the name in the certificate", id, name)}
}

// isIDOf reports whether id is the id of a node with that name.
func isIDOf(id, name string) bool { return name != "" && identity.NameOf(id) == name }

// Promise binds this node to one cluster and first configuration.
func (m *Members) Promise(ctx context.Context, req *nodev1.PromiseRequest) (*nodev1.PromiseResponse, error) {
	// A node promises only once. A request in another node's name could bind it to a cluster that never begins.
	if err := checkIDOf("initiator", req.GetInitiator(), call.CallerOf(ctx).Identity.Name); err != nil {
		return nil, err
	}
	if !slices.Contains(req.GetServers(), req.GetInitiator()) || !slices.Contains(req.GetServers(), m.NodeID) {
		return nil, apierr.Invalid{Field: "servers", Why: "the list lacks the initiator or this node"}
	}
	if err := m.Promises.Grant(ctx, req.GetClusterId(), req.GetInitiator(), req.GetServers()); err != nil {
		m.Logger.Warn("promise refused", "initiator", req.GetInitiator(), "cluster", req.GetClusterId(), "err", err)
		return nil, apierr.Invalid{Field: "cluster_id", Why: "promise refused: " + err.Error()}
	}
	return &nodev1.PromiseResponse{}, nil
}

// TransferLeadership transfers leadership and returns the next leader. A follower forwards the request to its
// leader if the caller asks for that.
func (m *Members) TransferLeadership(ctx context.Context, req *nodev1.TransferLeadershipRequest) (*nodev1.TransferLeadershipResponse, error) {
	notLeaderErr := m.checkLeader()
	if notLeaderErr != nil && !req.GetPassOn() {
		return nil, notLeaderErr
	}
	target := req.GetTargetId()
	if target != "" && !slices.ContainsFunc(m.Replica.View().Peers, func(p replica.Peer) bool { return p.ID == target && p.Voter }) {
		return nil, apierr.Invalid{Field: "target_id", Why: fmt.Sprintf("%q is not a voter", target)}
	}
	by := call.CallerOf(ctx)
	m.Logger.Info("leadership transfer", "by", by.Identity.Name, "to", target, "passed_on", notLeaderErr != nil)
	if notLeaderErr != nil {
		leader, err := m.Replica.PassTransfer(ctx, target)
		if err != nil {
			return nil, err
		}
		return &nodev1.TransferLeadershipResponse{LeaderId: leader}, nil
	}
	if target != m.NodeID {
		if err := m.Replica.Transfer(ctx, target); err != nil {
			return nil, err
		}
	}
	for {
		changed := m.Replica.Changes()
		if v := m.Replica.View(); v.LeaderID != "" && (v.LeaderID != m.NodeID || target == m.NodeID) {
			return &nodev1.TransferLeadershipResponse{LeaderId: v.LeaderID}, nil
		}
		select {
		case <-changed:
		case <-m.Streams.Stopping():
			return nil, apierr.Draining{}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// RemovePeer takes a node out of the configuration. A leader does not remove
// itself: its clients would learn nothing.
func (m *Members) RemovePeer(ctx context.Context, req *nodev1.RemovePeerRequest) (*nodev1.RemovePeerResponse, error) {
	for began := time.Now(); ; {
		attempted := time.Now()
		err := m.tryRemoval(ctx, req.GetId(), req.GetForce())
		lacking, isLacking := errors.AsType[*packer.LackingError](err)
		switch {
		case err == nil:
			m.Logger.Info("peer removed", "by", call.CallerOf(ctx).Identity.Name, "node", req.GetId(), "forced", req.GetForce())
			return &nodev1.RemovePeerResponse{}, nil
		case errors.Is(err, replica.ErrPeersChanged): // autopilot and joins change the configuration too
		case !isLacking:
			return nil, err
		default:
			if time.Since(began) < packsTimeout && m.pauseForPacks(ctx, time.Since(attempted)) {
				continue
			}
			return nil, apierr.Precondition{Why: fmt.Sprintf("without %s, %v. Retry when they have fetched them; logd members shows the progress. "+
				"If %[1]s is lost for good, give up the records that only it has: logd operator raft remove-peer -force %[1]s", req.GetId(), lacking)}
		}
	}
}

// pauseForPacks waits between two attempts of a removal, and reports whether there is time for another.
func (m *Members) pauseForPacks(ctx context.Context, attempt time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < attempt+2*packsPause {
		return false // the caller would get a timeout instead of the reason
	}
	if wait.IsClosed(m.Streams.Stopping()) {
		return false
	}
	return wait.Sleep(ctx, packsPause) == nil
}

// tryRemoval is one attempt of RemovePeer, on one configuration.
func (m *Members) tryRemoval(ctx context.Context, id string, isForced bool) error {
	// Two removals could otherwise each count the other's node towards the remaining quorum.
	m.removeMu.Lock()
	defer m.removeMu.Unlock()
	if err := m.checkLeader(); err != nil {
		return err
	}
	peers := m.Replica.Peers()
	switch {
	case peers == nil: // Raft has just stopped
		return replica.ErrNotRunning
	case id == m.NodeID:
		return apierr.Invalid{Field: "id", Why: fmt.Sprintf("%s leads; transfer leadership first", id)}
	case !slices.ContainsFunc(peers, func(p replica.Peer) bool { return p.ID == id }):
		return apierr.Invalid{Field: "id", Why: fmt.Sprintf("%q is not in the configuration", id)}
	}
	if err := m.checkRemoval(ctx, id, peers); err != nil {
		return err
	}
	remove := m.Replica.RemovePeerFrom
	if isForced {
		remove = m.Replica.ForceRemovePeerFrom
	}
	// The replica refuses if the configuration is no longer the one that was checked.
	if err := remove(ctx, id, peers); err != nil {
		if errors.Is(err, apierr.OutcomeUnknown{}) || ctx.Err() != nil { // Raft may still commit the entry
			m.Logger.Warn("peer may have been removed", "by", call.CallerOf(ctx).Identity.Name, "node", id, "err", err)
		}
		return fmt.Errorf("remove %s: %w", id, err)
	}
	return nil
}

// ErrDiskLow is the result of Probe for a node that responds, but is below its reserve of disk space.
var ErrDiskLow = errors.New("low on disk space")

// checkRemoval refuses a removal that the remaining voters could not commit because too few of them respond. This
// happens when an operator names a live node instead of a dead one. Raft uses the new configuration at once, so the
// cluster would have no leader until the others are back, although the removed node is alive. checkRemoval asks the
// voters directly, because a new leader does not know yet which nodes are dead.
//
// A voter that is low on disk space may refuse entries. It counts as available only if the node to be removed is also
// low on disk space or does not respond.
func (m *Members) checkRemoval(ctx context.Context, id string, peers []replica.Peer) error {
	if m.Probe == nil {
		return nil
	}
	var others []string
	for _, p := range peers {
		switch {
		case p.ID == id && !p.Voter:
			return nil
		case p.Voter && p.ID != id && p.ID != m.NodeID:
			others = append(others, p.ID)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probe := func(id string) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		return m.Probe(ctx, id)
	}
	isTargetHealthy := sync.OnceValue(func() bool { return probe(id) == nil })
	type result struct {
		id  string
		err error
	}
	results := make(chan result, len(others)) // buffered, so that no probe blocks on its send
	for _, other := range others {
		m.Streams.Go(func() { results <- result{other, probe(other)} })
	}
	need := (len(others) + 1) / 2 // with this node, a majority of the len(others)+1 remaining voters
	var unavailable []string
	for range others {
		if need == 0 {
			return nil
		}
		a := <-results
		if a.err == nil || errors.Is(a.err, ErrDiskLow) && !isTargetHealthy() {
			need--
		} else {
			unavailable = append(unavailable, a.id)
		}
	}
	if need == 0 {
		return nil
	}
	slices.Sort(unavailable)
	return apierr.Invalid{Field: "id", Why: fmt.Sprintf(
		"without %s too few voters would be left for a quorum: %s does not respond, or is low on disk space; bring it back first, or remove it instead of %s", id, strings.Join(unavailable, ", "), id)}
}

// ForceVote makes this node vote although it lacks entries that it had acknowledged.
func (m *Members) ForceVote(ctx context.Context, _ *nodev1.ForceVoteRequest) (*nodev1.ForceVoteResponse, error) {
	forced, err := m.Replica.ForceVote(ctx)
	if refused, ok := errors.AsType[*replica.ForceVoteError](err); ok {
		return nil, apierr.Precondition{Why: refused.Error()}
	}
	if err != nil {
		return nil, err
	}
	return &nodev1.ForceVoteResponse{NodeId: m.NodeID, SilentIds: forced.Silent, LastIndex: forced.LastIndex}, nil
}
