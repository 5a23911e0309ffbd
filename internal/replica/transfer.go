package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/pkg/apierr"
)

// Transfer transfers leadership to target or, if target is "", to the most up-to-date voter that responds. It refuses
// new batches meanwhile, and first waits for the outcomes of the batches already submitted. Raft would otherwise end
// them with an unknown outcome.
//
// A voter that has just started refuses to lead for a moment, and the chosen one may die after its response.
// Transfer then tries again, and accepts batches between the attempts.
func (r *Replica) Transfer(ctx context.Context, target string) error {
	e := r.engine.Load()
	if e == nil {
		return ErrNotRunning
	}
	return e.transfer(ctx, target)
}

func (e *engine) transfer(ctx context.Context, target string) error {
	deadline := time.Now().Add(election.AnswerTimeout)
	for {
		err := e.transferOnce(ctx, target)
		isRetryable := election.IsJustStarted(err) || target == "" && isSuccessorGone(err)
		if !isRetryable || time.Now().After(deadline) || wait.Sleep(ctx, e.cfg.Heartbeat/4) != nil {
			return err
		}
	}
}

// isSuccessorGone reports whether Raft could not tell the chosen voter to take over.
func isSuccessorGone(err error) bool {
	return err != nil && strings.Contains(err.Error(), "failed to make TimeoutNow RPC")
}

func (e *engine) transferOnce(ctx context.Context, target string) error {
	e.transfers.Add(1)
	defer e.transfers.Add(-1)
	v := e.lastView()
	if !v.IsLeader {
		return e.notLeader()
	}
	if !slices.ContainsFunc(v.Peers, func(p Peer) bool { return p.Voter && p.ID != e.cfg.ID }) {
		return ErrNoOtherVoter
	}
	return e.handOver(ctx, target, v.Term)
}

// handOver ends this node's term by a transfer. The caller keeps new batches out.
func (e *engine) handOver(ctx context.Context, target string, term uint64) error {
	asked := time.Now()
	wait.Wake(e.transferring) // restores the usual rate of heartbeats, since the transfer waits for a response
	if err := e.batch.WaitDrained(ctx); err != nil {
		return fmt.Errorf("drain before transfer: %w", err)
	}
	// Under load a majority has just responded, and those responses count. But after a long drain, voters that
	// responded before it may be gone.
	since := time.Now().Add(-e.cfg.Heartbeat / 4)
	if since.Before(asked) {
		since = asked
	}
	successor, err := e.awaitSuccessor(ctx, target, since)
	if err != nil {
		return err
	}
	f := e.raft.LeadershipTransferToServer(raft.ServerID(successor), raft.ServerAddress(successor))
	if err = future.Await(ctx, f, e.done); err == nil {
		e.awaitDeposed(ctx, term)
	}
	switch {
	case err == nil, ctx.Err() != nil, errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return e.translateError(err, "transfer leadership")
	}
	return transferFailed(err)
}

// transferFailed says that this node still leads. Another attempt may succeed.
func transferFailed(reason error) error {
	return apierr.Failed{Why: "leadership transfer failed: " + reason.Error()}
}

// awaitDeposed waits, at most a heartbeat timeout, until the View ceases to show this node as the leader of
// term. Raft ends a transfer a moment before that.
func (e *engine) awaitDeposed(ctx context.Context, term uint64) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.Heartbeat)
	defer cancel()
	for {
		changed := e.viewChanges()
		if v := e.lastView(); !v.IsLeader || v.Term != term {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// awaitSuccessor waits, for at most a heartbeat timeout, until target has the whole log and has responded after the
// given time. It returns that node's id. If target is "", any voter will do. The error is a *NotLeaderError if this
// node has stopped leading, which the caller's View may not have shown yet.
//
// Raft's own wait has a bug in v1.7.1. If the target is behind and accepts nothing, the second attempt
// hangs, and Raft refuses every record until the target is back. Also, when Raft chooses the target, it
// does not check which voters are alive.
func (e *engine) awaitSuccessor(ctx context.Context, target string, since time.Time) (string, error) {
	timer := time.NewTimer(e.cfg.Heartbeat)
	defer timer.Stop()
	e.raft.VerifyLeader() // makes every follower respond at once
	for {
		responded := e.followers.NextAnswer()
		changed := e.viewChanges()
		if e.raft.State() != raft.Leader {
			return "", e.notLeader()
		}
		successor, reason := e.followers.Successor(votersOf(e.peers()), target, e.raft.LastIndex(), since)
		if reason == nil {
			return successor, nil
		}
		select {
		case <-responded:
		case <-changed:
		case <-timer.C:
			return "", transferFailed(reason)
		case <-e.done:
			return "", e.notLeader()
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
}

// transferTimeout bounds a transfer that this node starts by itself. It is about as long as an election takes.
func (s *shared) transferTimeout() time.Duration { return max(5*s.cfg.Heartbeat, time.Second) }
