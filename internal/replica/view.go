package replica

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
)

// View returns the cluster as this node sees it now.
func (r *Replica) View() View { return r.lastView() }

// Changes returns a channel that is closed when View changes. Take the channel before calling View, so that
// no change is missed.
func (r *Replica) Changes() <-chan struct{} { return r.viewChanges() }

func (s *shared) lastView() View { return *s.view.Load() }

func (s *shared) viewChanges() <-chan struct{} {
	s.viewMu.Lock()
	defer s.viewMu.Unlock()
	return s.viewChanged
}

// publish makes v the View, if it differs.
func (s *shared) publish(v View) {
	s.viewMu.Lock()
	defer s.viewMu.Unlock()
	old := s.view.Load()
	if old != nil && old.equal(&v) {
		return
	}
	s.clock.SetCluster(votersOf(v.Peers), v.IsLeader) // first, so that a new leader's calls wait for readings
	if v.IsLeader && !v.Draining {
		s.consumers.Lead(v.Term)
	} else {
		s.consumers.Lead(0)
	}
	s.view.Store(&v)
	close(s.viewChanged)
	s.viewChanged = make(chan struct{})
	s.metrics.term.Set(float64(v.Term))
	s.metrics.leader.Set(0)
	if v.IsLeader {
		s.metrics.leader.Set(1)
	}
	if v.LeaderID != "" && v.LeaderID != s.lastLeader {
		if s.lastLeader != "" { // the first leader after the start does not count as a change
			s.metrics.leaderChanges.Inc()
		}
		s.lastLeader = v.LeaderID
	}
	if old != nil && (old.LeaderID != v.LeaderID || old.State != v.State) {
		s.logger.Info("raft state", "node", s.cfg.ID, "state", v.State, "term", v.Term, "leader", v.LeaderID)
	}
}

func (v *View) equal(o *View) bool {
	return v.ClusterID == o.ClusterID && v.Term == o.Term && v.LeaderID == o.LeaderID && v.Ready == o.Ready &&
		v.Draining == o.Draining && v.State == o.State && v.IsLeader == o.IsLeader && slices.Equal(v.Peers, o.Peers) &&
		slices.Equal(v.Unreached, o.Unreached) && v.EmptyLog == o.EmptyLog && v.Migration == o.Migration
}

// idleView is the View while Raft does not run.
func (s *shared) idleView() View {
	return View{ClusterID: s.clusterID(), State: StateIdle, Draining: s.draining.Load()}
}

// watch keeps the View current, and calls proposeClusterID when this node becomes leader.
func (e *engine) watch() {
	var proposedTerm uint64 // term in which proposeClusterID was called last
	judged := e.packer.EmptyLogChanges()
	for {
		select {
		case <-e.changed:
		case <-judged:
			judged = e.packer.EmptyLogChanges()
		case <-e.stop:
			return
		}
		v := e.currentView()
		if v.State == StateLeader && v.Term > proposedTerm {
			proposedTerm = v.Term
			e.proposeClusterID()
		}
		e.publish(v)
		if v.State == StateShutdown && !e.stopping.Load() {
			wait.Wake(e.stopped)
		}
	}
}

// currentView builds a View from Raft's state. It cannot read the term and the leader in one step, so it reads the
// term before and after.
func (e *engine) currentView() View {
	v := View{ClusterID: e.clusterID(), Draining: e.draining.Load()}
	for {
		v.Term = e.term()
		_, id := e.raft.LeaderWithID()
		state := e.raft.State()
		v.LeaderID = string(id)
		if v.Term != e.term() {
			continue
		}
		v.State = State(strings.ToLower(state.String()))
		break
	}
	v.IsLeader = v.State == StateLeader && v.LeaderID == e.cfg.ID && e.leaderTerm.Load() == v.Term
	hasCaughtUp := e.isReady(v.IsLeader)
	isMigrated := e.isMigrated()
	v.Ready = hasCaughtUp && isMigrated && !e.detector.IsInDoubt()
	if why := e.migration.Load(); why != nil && !isMigrated {
		v.Migration = *why
	}
	v.Peers = e.peers()
	v.Unreached = e.outbox.unreached()
	v.EmptyLog, _ = e.packer.EmptyLogRefusal()
	return v
}

func (e *engine) peers() []Peer {
	f := e.raft.GetConfiguration() // read from a copy, at once
	if f.Error() != nil {
		return nil
	}
	var peers []Peer
	for _, p := range raftstore.PeersOf(f.Configuration()) {
		peers = append(peers, Peer(p))
	}
	return peers
}

// proposeClusterID proposes the cluster's uuid as this leader's first entry in a new term. Once that entry is applied
// here, so is everything that earlier leaders committed. Raft's no-op, which comes just before it, cannot serve that
// purpose because it never reaches the state machine. The very first of these entries gives the cluster its uuid, and
// later ones must agree.
func (e *engine) proposeClusterID() {
	f := e.raft.Apply(entry.BindCluster(e.clusterID()), 0)
	future.EndWith(f, e.done)
	e.wg.Go(func() { // safe: the calling goroutine is in the group, so the count is not zero
		if f.Error() != nil {
			return // not the leader any more; the next leader proposes the uuid again
		}
		a, ok := f.Response().(*appliedControl)
		if !ok {
			return
		}
		// Both steps come before leaderTerm, by which clients and the leader's loops learn of this leader. They would
		// otherwise meet an old format, or the limits of an earlier leader.
		if !e.migrate(e.trans.Context(), a.term) {
			return
		}
		e.limitsLoop().Enforce(e.trans.Context(), e)
		e.raiseLeaderTerm(a.term)
	})
}

// raiseLeaderTerm never lowers the term. A slow goroutine of an earlier term would otherwise hide the current leader permanently.
func (e *engine) raiseLeaderTerm(term uint64) {
	for known := e.leaderTerm.Load(); known < term; known = e.leaderTerm.Load() {
		e.leaderTerm.CompareAndSwap(known, term)
	}
	wait.Wake(e.changed)
}
