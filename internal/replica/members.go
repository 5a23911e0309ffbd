package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/pkg/apierr"
)

// timeLeft returns how long a configuration change may wait for the previous one to commit.
func timeLeft(ctx context.Context) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return max(time.Until(d), time.Millisecond)
	}
	return 10 * time.Second
}

// Peers returns the configuration as this node knows it, sorted by id.
func (r *Replica) Peers() []Peer {
	if e := r.engine.Load(); e != nil {
		return e.peers()
	}
	return nil
}

// AddNonvoter adds a node to the configuration: it gets the log and has no vote. A node that is already a
// member keeps its role. A name that has another id in the configuration is refused with apierr.Invalid,
// and so is a node that could not read the cluster's format, unless it gets protocol.TooOld.
func (r *Replica) AddNonvoter(ctx context.Context, id string) error {
	return r.changeConfiguration(ctx, "add non-voter", id, func(e *engine) (raft.Future, error) {
		peers := e.peers()
		if slices.ContainsFunc(peers, func(p Peer) bool { return p.ID == id }) {
			return nil, nil
		}
		if err := checkNameIsFree(peers, id); err != nil {
			return nil, err
		}
		if err := e.checkJoiner(ctx, id); err != nil {
			return nil, err
		}
		return e.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, timeLeft(ctx)), nil
	})
}

// checkMayVote refuses the id of a read replica (I42).
func checkMayVote(id string) error {
	if identity.IsReadReplica(id) {
		return apierr.Invalid{Field: "id", Why: id + " is a read replica, which never votes"}
	}
	return nil
}

// AddVoter gives a node a vote. Call it only for nodes that have caught up, because the vote counts at
// once.
func (r *Replica) AddVoter(ctx context.Context, id string) error {
	return r.changeConfiguration(ctx, "add voter", id, func(e *engine) (raft.Future, error) {
		if err := cmp.Or(checkMayVote(id), checkNameIsFree(e.peers(), id)); err != nil {
			return nil, err
		}
		// A voter without the packs would count for a majority that cannot serve the packed records (S1).
		if err := e.checkPacks(ctx, id, true); err != nil {
			return nil, err
		}
		return e.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, timeLeft(ctx)), nil
	})
}

// Promote is AddVoter for a non-voter. It does nothing for any other id, so it cannot undo a
// removal that its caller has not seen yet.
func (r *Replica) Promote(ctx context.Context, id string) error {
	return r.changeConfiguration(ctx, "promote", id, func(e *engine) (raft.Future, error) {
		if !slices.Contains(e.peers(), Peer{ID: id}) {
			return nil, nil
		}
		if err := checkMayVote(id); err != nil {
			return nil, err
		}
		if err := e.checkPacks(ctx, id, true); err != nil {
			return nil, err
		}
		return e.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, timeLeft(ctx)), nil
	})
}

// checkNameIsFree returns an apierr.Invalid if one of peers has the name of id under another id.
func checkNameIsFree(peers []Peer, id string) error {
	for _, p := range peers {
		if p.ID != id && identity.NameOf(p.ID) == identity.NameOf(id) {
			return apierr.Invalid{Field: "id", Why: fmt.Sprintf("name %s already belongs to node %s, which must be removed first", identity.NameOf(id), p.ID)}
		}
	}
	return nil
}

// RemovePeerFrom removes a node from the configuration, provided that the configuration still equals the given result
// of Peers. Otherwise the error is ErrPeersChanged. A leader that removes itself stops: its Run ends with
// ErrRaftStopped.
func (r *Replica) RemovePeerFrom(ctx context.Context, id string, peers []Peer) error {
	return r.removePeer(ctx, id, peers, false)
}

// ForceRemovePeerFrom is RemovePeerFrom without its *packer.LackingError. Records that only the node has are lost.
func (r *Replica) ForceRemovePeerFrom(ctx context.Context, id string, peers []Peer) error {
	return r.removePeer(ctx, id, peers, true)
}

func (r *Replica) removePeer(ctx context.Context, id string, peers []Peer, isForced bool) error {
	return r.changeConfiguration(ctx, "remove peer", id, func(e *engine) (raft.Future, error) {
		// The caller has judged the removal by these peers. After another change, it could cost the majority.
		if !slices.Equal(peers, e.peers()) {
			return nil, ErrPeersChanged
		}
		// The remaining voters may lack a pack that this node has.
		if !isForced {
			if err := e.checkPacks(ctx, id, false); err != nil {
				return nil, err
			}
		}
		return e.raft.RemoveServer(raft.ServerID(id), 0, timeLeft(ctx)), nil
	})
}

// changeConfiguration makes one change of the configuration on the leader and waits until it is committed. The callback
// proposes the change, or returns a nil future when there is nothing to do.
func (r *Replica) changeConfiguration(ctx context.Context, op, id string, propose func(*engine) (raft.Future, error)) error {
	if err := identity.CheckNode(id); err != nil {
		return err
	}
	e := r.engine.Load()
	if e == nil {
		return ErrNotRunning
	}
	// First, since the switch needs the lock too.
	if err := e.awaitMigration(ctx); err != nil {
		return err
	}
	if err := e.lockConfiguration(ctx); err != nil {
		return err
	}
	defer e.unlockConfiguration()
	f, err := propose(e)
	if err != nil || f == nil {
		return err
	}
	return e.translateError(future.Await(ctx, f, e.done), op)
}

// lockConfiguration keeps other callers from changing the configuration, and waits until e.peers reflects all earlier
// changes. It works only on the leader. After an error, the caller holds no lock.
func (e *engine) lockConfiguration(ctx context.Context) error {
	select {
	case e.confMu <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// Raft's main loop may still be storing the change of a caller that gave up. VerifyLeader passes through that loop.
	if e.raft.State() != raft.Leader || future.Await(ctx, e.raft.VerifyLeader(), e.done) != nil {
		e.unlockConfiguration()
		return cmp.Or[error](context.Cause(ctx), e.notLeader())
	}
	return nil
}

func (e *engine) unlockConfiguration() { <-e.confMu }
