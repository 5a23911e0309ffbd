package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// probeTimeout limits the wait for the voters to confirm that they are alive.
const probeTimeout = 2 * time.Second

// GetServers lists the storage nodes of the Raft configuration whose address is
// known.
func (s *Server) GetServers(context.Context, *logv1.GetServersRequest) (*logv1.GetServersResponse, error) {
	v := s.view()
	resp := &logv1.GetServersResponse{}
	for _, p := range v.Peers {
		if addr := s.address(p.ID); addr != "" {
			resp.Servers = append(resp.Servers, &logv1.Server{Id: p.ID, RpcAddr: addr, IsLeader: p.ID == v.LeaderID})
		}
	}
	return resp, nil
}

// WatchCluster sends the view at once and whenever it changes. If only the offsets change, the request
// decides how often it is sent. When the server stops, the stream ends after a view that reports this.
func (s *Server) WatchCluster(req *nodev1.WatchClusterRequest, stream grpc.ServerStreamingServer[nodev1.ClusterView]) error {
	heartbeat, step := millis(req.GetHeartbeatMs()), req.GetOffsetsStep()
	if heartbeat == 0 {
		heartbeat = s.cfg.OffsetsInterval
	}
	return s.serveReadStream(stream, func(ctx context.Context, snd *sender) error {
		policyChanged, denial := s.denial(stream.Context(), req.GetPrincipal())
		heartbeatTimer := time.NewTimer(heartbeat)
		defer heartbeatTimer.Stop()
		draining := s.draining
		for {
			changed := s.replica.Changes()
			var grown <-chan struct{} // obtained before reading the log's end, so that no growth is missed
			if step > 0 {
				grown = s.growth.next(s)
			}
			topicsChanged := s.topics.Changed()
			v := s.clusterView(req.GetPositions(), denial)
			if v.Topics {
				topicsChanged = nil // other changes of topics are not in the view
			}
			visible := v.Visible // an idle stream keeps no view
			if err := snd.send(v); err != nil {
				return err
			}
			heartbeatTimer.Reset(heartbeat)
			for due := false; !due; {
				select {
				case <-grown:
					grown = s.growth.next(s)
					_, next := s.wireBounds(req.GetPositions())
					due = next-visible >= step
				case <-topicsChanged:
					due = true
				case <-policyChanged:
					policyChanged, denial = s.denial(stream.Context(), req.GetPrincipal())
					due = true
				case <-changed:
					due = true
				case <-heartbeatTimer.C:
					due = true
				case <-draining:
					draining, due = nil, true // the channel stays closed, so stop selecting on it
				case <-ctx.Done():
					if draining != nil {
						_ = snd.send(s.clusterView(req.GetPositions(), denial)) // the last view; the stream ends either way
					}
					return context.Cause(ctx)
				}
			}
		}
	})
}

// denial returns why this node would deny every call that the calling proxy makes for principal, or "". The result holds
// until changed is closed.
func (s *Server) denial(ctx context.Context, principal string) (changed <-chan struct{}, why string) {
	id := callerOf(ctx).identity
	if id.Role != tlsconf.RoleProxy {
		return nil, ""
	}
	if len(principal) > maxPrincipal {
		return nil, fmt.Sprintf("the principal has %d bytes: shorten it to at most %d", len(principal), maxPrincipal)
	}
	changed = s.authz.Changed() // obtained first, so that no change is missed
	if err := s.authz.CheckPrincipal(id.Name, principal); err != nil {
		why = err.Error()
	}
	return changed, why
}

// growthNotifier signals that the log has grown, at most once per OffsetsInterval. The streams of a thousand proxies
// thus neither wake for each record nor poll.
type growthNotifier struct {
	once sync.Once

	mu     sync.Mutex
	signal wait.Signal // guarded by mu
}

// next returns a channel that is closed when the log has grown.
func (g *growthNotifier) next(s *Server) <-chan struct{} {
	g.once.Do(func() {
		signalled := s.log.Visible() // read before the goroutine starts, so that it misses no growth
		s.goroutines.Go(func() { g.follow(s, signalled) })
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.signal.Next()
}

// follow fires the signal whenever the log has grown, until the server stops.
func (g *growthNotifier) follow(s *Server, signalled uint64) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s.goroutines.Go(func() {
		select {
		case <-s.stopping:
			cancel()
		case <-ctx.Done():
		}
	})
	for s.log.Wait(ctx, signalled) == nil {
		signalled = s.log.Visible()
		g.mu.Lock()
		g.signal.Fire()
		g.mu.Unlock()
		wait.SleepUnless(s.cfg.OffsetsInterval, ctx.Done())
	}
}

// positionBounds returns the lowest and the next position of this node's log.
func (s *Server) positionBounds() (lowest, next record.Position) {
	return record.Position(s.log.Lowest()), record.Position(s.log.Visible())
}

// offsetBounds returns the lowest and the next offset of the topic "default". An offset that the node cannot
// determine is 0.
func (s *Server) offsetBounds() (lowest, next record.Offset) {
	t, err := s.topics.Find(record.DefaultTopic)
	if err != nil {
		return 0, 0
	}
	lowest, _ = s.topics.Lowest(t)
	return lowest, t.Next
}

// wireBounds returns the bounds as a ClusterView carries them: positions if the caller counts in positions,
// and otherwise offsets.
func (s *Server) wireBounds(positions bool) (lowest, next uint64) {
	if positions {
		lowest, next := s.positionBounds()
		return uint64(lowest), uint64(next)
	}
	lowestOffset, nextOffset := s.offsetBounds()
	return uint64(lowestOffset), uint64(nextOffset)
}

func (s *Server) clusterView(positions bool, denial string) *nodev1.ClusterView {
	v := s.view()
	lowest, next := s.wireBounds(positions)
	return &nodev1.ClusterView{
		ClusterId: v.ClusterID, Term: v.Term, LeaderId: v.LeaderID, Peers: s.peers(v),
		Visible: next, Lowest: lowest, Topics: s.topics.IsEnabled(),
		NodeId: s.cfg.NodeID, Ready: v.Ready, Draining: v.Draining, Zone: s.cfg.Zone, Denial: denial,
	}
}

// peers returns the peers of v with their addresses. The heartbeats of all watching proxies share the result, so the
// caller must not change it.
func (s *Server) peers(v replica.View) []*nodev1.Peer {
	if last := s.lastPeers.Load(); last != nil && slices.EqualFunc(*last, v.Peers, func(sent *nodev1.Peer, p replica.Peer) bool {
		return sent.GetId() == p.ID && sent.GetVoter() == p.Voter && sent.GetRpcAddr() == s.address(p.ID)
	}) {
		return *last
	}
	peers := make([]*nodev1.Peer, len(v.Peers))
	for i, p := range v.Peers {
		peers[i] = &nodev1.Peer{Id: p.ID, RpcAddr: s.address(p.ID), Voter: p.Voter}
	}
	s.lastPeers.Store(&peers)
	return peers
}

// Join adds the caller's node to the configuration as a non-voter. A node that is already in it keeps its
// role, and a removed node is refused.
func (s *Server) Join(ctx context.Context, req *nodev1.JoinRequest) (*nodev1.JoinResponse, error) {
	name := callerOf(ctx).identity.Name
	if err := checkIDOf("id", req.GetId(), name); err != nil {
		return nil, err
	}
	s.joinMu.Lock()
	defer s.joinMu.Unlock()
	if err := s.checkLeader(); err != nil {
		return nil, err
	}
	v := s.replica.View()
	if got := req.GetClusterId(); got != "" && got != v.ClusterID {
		return nil, apierr.Invalid{Field: "cluster_id", Why: fmt.Sprintf(
			"%s belongs to cluster %s, this is %s: start it with another data_dir, or empty its data_dir so that it joins as a new node", req.GetId(), got, v.ClusterID)}
	}
	for _, p := range v.Peers {
		switch {
		case p.ID == req.GetId():
			return &nodev1.JoinResponse{ClusterId: v.ClusterID}, nil
		case isIDOf(p.ID, name):
			why := fmt.Sprintf("%s is in the configuration as %s; remove that id first: logd operator raft remove-peer %s", name, p.ID, p.ID)
			if at := s.address(s.cfg.NodeID); at != "" {
				why += " -address " + at // the joining node cannot forward the command to the leader
			}
			return nil, apierr.Invalid{Field: "id", Why: why}
		}
	}
	// A node has a cluster id only if it was once in the configuration, so this one seems to have been removed. But a
	// leader that is deposed without knowing it may have missed the node's addition, so confirm leadership first.
	if req.GetClusterId() != "" {
		if _, err := s.replica.ReadIndex(ctx); err != nil {
			return nil, fmt.Errorf("join %s: %w", req.GetId(), err)
		}
		if slices.ContainsFunc(s.replica.Peers(), func(p replica.Peer) bool { return p.ID == req.GetId() }) {
			return &nodev1.JoinResponse{ClusterId: v.ClusterID}, nil
		}
		return nil, apierr.Invalid{Field: "id", Why: fmt.Sprintf(
			"%s was removed from the cluster, and a removed id does not come back: stop it and remove its data_dir, then it joins as a new node", req.GetId())}
	}
	if err := s.replica.AddNonvoter(ctx, req.GetId()); err != nil {
		return nil, fmt.Errorf("join %s: %w", req.GetId(), err)
	}
	s.logger.Info("node joined as non-voter", "node", req.GetId(), "address", req.GetRpcAddr())
	return &nodev1.JoinResponse{ClusterId: v.ClusterID}, nil
}

// checkIDOf refuses the node id in a request's field unless the id belongs to the name in the caller's certificate.
func checkIDOf(field, id, name string) error {
	if isIDOf(id, name) {
		return nil
	}
	return apierr.Invalid{Field: field, Why: fmt.Sprintf("the id %q does not belong to %s, the name in the certificate", id, name)}
}

// isIDOf reports whether id is `<name>.<8 hex>`.
func isIDOf(id, name string) bool {
	hex, ok := strings.CutPrefix(id, name+".")
	return ok && len(hex) == 8 && strings.Trim(hex, "0123456789abcdef") == ""
}

// Promise binds this node to one cluster and first configuration.
func (s *Server) Promise(ctx context.Context, req *nodev1.PromiseRequest) (*nodev1.PromiseResponse, error) {
	if err := checkIDOf("initiator", req.GetInitiator(), callerOf(ctx).identity.Name); err != nil {
		return nil, err
	}
	if !slices.Contains(req.GetServers(), req.GetInitiator()) || !slices.Contains(req.GetServers(), s.cfg.NodeID) {
		return nil, apierr.Invalid{Field: "servers", Why: "the list lacks the initiator or this node"}
	}
	if err := s.cfg.Promises.Grant(ctx, req.GetClusterId(), req.GetInitiator(), req.GetServers()); err != nil {
		s.logger.Warn("promise refused", "initiator", req.GetInitiator(), "cluster", req.GetClusterId(), "err", err)
		return nil, apierr.Invalid{Field: "cluster_id", Why: "promise refused: " + err.Error()}
	}
	return &nodev1.PromiseResponse{}, nil
}

// Stats returns the state of this node's Raft and log.
func (s *Server) Stats(context.Context, *nodev1.StatsRequest) (*nodev1.StatsResponse, error) {
	st, v := s.replica.Stats(), s.view()
	var autopilot *nodev1.Autopilot
	if s.cfg.Autopilot != nil {
		autopilot = s.cfg.Autopilot()
	}
	contact := int64(-1)
	if st.LastContact >= 0 {
		contact = st.LastContact.Milliseconds()
	}
	return &nodev1.StatsResponse{
		NodeId: s.cfg.NodeID, ClusterId: v.ClusterID, State: string(st.State), Term: st.Term, LeaderId: st.LeaderID,
		LastIndex: st.LastIndex, LastTerm: st.LastTerm, CommitIndex: st.CommitIndex, AppliedIndex: st.AppliedIndex,
		LastContactMs: contact, Visible: uint64(st.Next), Lowest: uint64(st.Lowest), Ready: v.Ready, Draining: v.Draining,
		LogBytes: uint64(max(st.LogBytes, 0)), Segments: uint32(st.Segments), Version: s.cfg.Version, Peers: s.peers(v),
		DiskFreeBytes: st.DiskFree, DiskLow: st.DiskLow,
		ClockUnixNano: s.cfg.Clock().UnixNano(), DamagedEntries: st.Damaged,
		Autopilot: autopilot, Process: s.cfg.Process, Hold: s.cfg.Hold(), Format: replica.Format, Retention: s.cfg.Retention(),
		Frontiers: st.Frontiers,
	}, nil
}

// TransferLeadership transfers leadership and returns the next leader. A follower forwards the request to its
// leader if the caller asks for that.
func (s *Server) TransferLeadership(ctx context.Context, req *nodev1.TransferLeadershipRequest) (*nodev1.TransferLeadershipResponse, error) {
	notLeaderErr := s.checkLeader()
	if notLeaderErr != nil && !req.GetPassOn() {
		return nil, notLeaderErr
	}
	target := req.GetTargetId()
	if target != "" && !slices.ContainsFunc(s.replica.View().Peers, func(p replica.Peer) bool { return p.ID == target && p.Voter }) {
		return nil, apierr.Invalid{Field: "target_id", Why: fmt.Sprintf("%q is not a voter", target)}
	}
	by := callerOf(ctx)
	s.logger.Info("leadership transfer", "by", by.identity.Name, "to", target, "passed_on", notLeaderErr != nil)
	if notLeaderErr != nil {
		leader, err := s.replica.PassTransfer(ctx, target)
		if err != nil {
			return nil, fmt.Errorf("transfer leadership: %w", err)
		}
		return &nodev1.TransferLeadershipResponse{LeaderId: leader}, nil
	}
	if target != s.cfg.NodeID {
		if err := s.replica.Transfer(ctx, target); err != nil {
			return nil, fmt.Errorf("transfer leadership: %w", err)
		}
	}
	for {
		changed := s.replica.Changes()
		if v := s.replica.View(); v.LeaderID != "" && (v.LeaderID != s.cfg.NodeID || target == s.cfg.NodeID) {
			return &nodev1.TransferLeadershipResponse{LeaderId: v.LeaderID}, nil
		}
		select {
		case <-changed:
		case <-s.stopping:
			return nil, apierr.Draining{}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// RemovePeer takes a node out of the configuration. A leader does not remove
// itself: its clients would learn nothing.
func (s *Server) RemovePeer(ctx context.Context, req *nodev1.RemovePeerRequest) (*nodev1.RemovePeerResponse, error) {
	s.removeMu.Lock()
	defer s.removeMu.Unlock()
	err := replica.ErrPeersChanged
	for errors.Is(err, replica.ErrPeersChanged) { // autopilot and joins change the configuration too
		err = s.tryRemoval(ctx, req.GetId())
	}
	if err != nil {
		return nil, err
	}
	s.logger.Info("peer removed", "by", callerOf(ctx).identity.Name, "node", req.GetId())
	return &nodev1.RemovePeerResponse{}, nil
}

// tryRemoval is one attempt of RemovePeer, on one configuration.
func (s *Server) tryRemoval(ctx context.Context, id string) error {
	if err := s.checkLeader(); err != nil {
		return err
	}
	peers := s.replica.Peers()
	switch {
	case peers == nil: // Raft has just stopped
		return replica.ErrNotRunning
	case id == s.cfg.NodeID:
		return apierr.Invalid{Field: "id", Why: fmt.Sprintf("%s leads; transfer leadership first", id)}
	case !slices.ContainsFunc(peers, func(p replica.Peer) bool { return p.ID == id }):
		return apierr.Invalid{Field: "id", Why: fmt.Sprintf("%q is not in the configuration", id)}
	}
	if err := s.checkRemoval(ctx, id, peers); err != nil {
		return err
	}
	if err := s.replica.RemovePeerFrom(ctx, id, peers); err != nil {
		if errors.Is(err, replica.ErrOutcomeUnknown) || ctx.Err() != nil { // Raft may still commit the entry
			s.logger.Warn("peer may have been removed", "by", callerOf(ctx).identity.Name, "node", id, "err", err)
		}
		return fmt.Errorf("remove %s: %w", id, err)
	}
	return nil
}

// ErrDiskLow is the result of Config.Answers for a node that answers, but is below its reserve of disk space.
var ErrDiskLow = errors.New("low on disk space")

// checkRemoval refuses a removal that the remaining voters could not commit because too few of them answer. This
// happens when an operator names a live node instead of a dead one. Raft uses the new configuration at once, so the
// cluster would have no leader until the others are back, although the removed node is alive. checkRemoval asks the
// voters directly, because a new leader does not know yet which nodes are dead.
//
// A voter that is low on disk space may refuse entries. It counts as available only if the node to be removed is also
// low on disk space or does not answer.
func (s *Server) checkRemoval(ctx context.Context, id string, peers []replica.Peer) error {
	if s.cfg.Probe == nil {
		return nil
	}
	var others []string
	for _, p := range peers {
		switch {
		case p.ID == id && !p.Voter:
			return nil
		case p.Voter && p.ID != id && p.ID != s.cfg.NodeID:
			others = append(others, p.ID)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probe := func(id string) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		return s.cfg.Probe(ctx, id)
	}
	isTargetHealthy := sync.OnceValue(func() bool { return probe(id) == nil })
	type answer struct {
		id  string
		err error
	}
	answers := make(chan answer, len(others)) // buffered, so that no probe blocks on its send
	for _, other := range others {
		s.goroutines.Go(func() { answers <- answer{other, probe(other)} })
	}
	need := (len(others) + 1) / 2 // with this node, a majority of the len(others)+1 remaining voters
	var unavailable []string
	for range others {
		if need == 0 {
			return nil
		}
		if a := <-answers; a.err == nil || errors.Is(a.err, ErrDiskLow) && !isTargetHealthy() {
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
		"without %s too few voters would be left to go on: %s does not answer, or is low on disk space; bring it back first, or remove it instead of %s", id, strings.Join(unavailable, ", "), id)}
}
