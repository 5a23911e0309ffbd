package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/replica/future"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// changeTimeout bounds how long a configuration change waits for the previous one to commit, if its context
// has no deadline.
const changeTimeout = 10 * time.Second

// Peers returns the configuration as this node knows it, sorted by id.
func (r *Replica) Peers() []Peer {
	if e := r.engine.Load(); e != nil {
		return e.peers()
	}
	return nil
}

// AddNonvoter adds a node to the configuration: it gets the log and has no vote. A node that is already a
// member keeps its role. A name that has another id in the configuration is refused with *NameTakenError,
// and a node that could not read the cluster's topics with *TooOldError.
func (r *Replica) AddNonvoter(ctx context.Context, id string) error {
	if err := r.checkReadsTopics(ctx, id); err != nil {
		return err
	}
	return r.change(ctx, "add non-voter", id, func(e *engine, wait time.Duration) (raft.Future, error) {
		peers := e.peers()
		if slices.ContainsFunc(peers, func(p Peer) bool { return p.ID == id }) {
			return nil, nil
		}
		if err := checkNameIsFree(peers, id); err != nil {
			return nil, err
		}
		return e.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, wait), nil
	})
}

// AddVoter gives a node a vote. Call it only for nodes that have caught up, because the vote counts at
// once.
func (r *Replica) AddVoter(ctx context.Context, id string) error {
	return r.change(ctx, "add voter", id, func(e *engine, wait time.Duration) (raft.Future, error) {
		if err := checkNameIsFree(e.peers(), id); err != nil {
			return nil, err
		}
		return e.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, wait), nil
	})
}

// Promote is AddVoter for a non-voter. It does nothing for any other id, so it cannot undo a
// removal that its caller has not seen yet.
func (r *Replica) Promote(ctx context.Context, id string) error {
	return r.change(ctx, "promote", id, func(e *engine, wait time.Duration) (raft.Future, error) {
		if !slices.Contains(e.peers(), Peer{ID: id}) {
			return nil, nil
		}
		return e.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, wait), nil
	})
}

// checkNameIsFree returns a *NameTakenError if one of peers has the name of id under another id.
func checkNameIsFree(peers []Peer, id string) error {
	for _, p := range peers {
		if p.ID != id && identity.NameOf(p.ID) == identity.NameOf(id) {
			return &NameTakenError{Name: identity.NameOf(id), ID: p.ID}
		}
	}
	return nil
}

// RemovePeer takes a node out of the configuration. A leader that removes itself
// stops: its Run ends with ErrRaftStopped.
func (r *Replica) RemovePeer(ctx context.Context, id string) error {
	return r.change(ctx, "remove peer", id, func(e *engine, wait time.Duration) (raft.Future, error) {
		return e.raft.RemoveServer(raft.ServerID(id), 0, wait), nil
	})
}

// change makes one change of the configuration on the leader and waits until it
// is committed. begin returns no future when there is nothing to do.
func (r *Replica) change(ctx context.Context, op, id string, begin func(*engine, time.Duration) (raft.Future, error)) error {
	if err := identity.CheckNode(id); err != nil {
		return err
	}
	r.confMu.Lock()
	defer r.confMu.Unlock()
	e := r.engine.Load()
	if e == nil {
		return ErrNotRunning
	}
	if e.raft.State() != raft.Leader {
		return e.notLeader()
	}
	wait := changeTimeout
	if d, ok := ctx.Deadline(); ok {
		wait = max(time.Until(d), time.Millisecond)
	}
	f, err := begin(e, wait)
	if err != nil || f == nil {
		return err
	}
	return e.result(future.Await(ctx, f, e.done), op)
}
