package raftnet

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
)

// The checks in this file run before Raft sees a peer's request. If a check returns an error, the peer gets that error
// as its response. If it returns done == true, it has responded to the request, and Raft must not get it.

// checkEntries validates and adjusts an AppendEntries (see harden), and arranges for its response to carry this node's
// remarks.
func (t *Transport) checkEntries(ex *exchange, req *raft.AppendEntriesRequest) (err error) {
	if t.opt.Votes != nil && IsHeartbeat(req) {
		t.opt.Votes.Frontiers.Merge(*heartbeatFrontiers(req))
	}
	ex.responded, err = t.harden(req)
	if err != nil {
		return err
	}
	if t.opt.Remarks != nil {
		if remarks := t.opt.Remarks(); len(remarks) > 0 {
			ex.edits = append(ex.edits, func(r *raft.RPCResponse) { addRemarks(r, remarks) })
		}
	}
	if t.opt.IsDiskLow != nil && t.opt.IsDiskLow() { // lowSuffix must come last
		full := t.opt.DiskFullCount()
		ex.edits = append(ex.edits, func(r *raft.RPCResponse) { addLowSuffix(r, t.opt.DiskFullCount() != full) })
	}
	return nil
}

// checkPreVote applies Options.Votes to a request for a pre-vote, and responds to the question of Ask.
func (t *Transport) checkPreVote(rpc raft.RPC, req *raft.RequestPreVoteRequest, peer string) (done bool, err error) {
	if req.Term == 0 && t.opt.Votes != nil {
		return true, t.respondToAsk(rpc, peer)
	}
	candidateLast := raftstore.EntryID{Index: req.LastLogIndex, Term: req.LastLogTerm}
	if err := t.opt.Votes.CheckVote(peer, candidateLast); err != nil {
		return false, err
	}
	if !t.opt.Votes.IsFree(req.Term) && t.opt.IsLeaderless() { // with a leader, Raft refuses without disturbing it
		t.respondWithLaterTerm(rpc)
		return true, nil
	}
	t.admitUnknownCandidate(&req.RPCHeader, candidateLast)
	return false, nil
}

// checkVote applies Options.Votes to a request for a vote.
func (t *Transport) checkVote(rpc raft.RPC, req *raft.RequestVoteRequest, peer string) (done bool, err error) {
	if t.opt.Votes != nil {
		// The frontiers come before the check: the candidate may be the first to tell this node what it has lost.
		t.opt.Votes.Frontiers.Merge(*voteFrontiers(req))
	}
	candidateLast := raftstore.EntryID{Index: req.LastLogIndex, Term: req.LastLogTerm}
	if err := t.opt.Votes.CheckVote(peer, candidateLast); err != nil {
		return false, err
	}
	if !t.opt.Votes.IsFree(req.Term) {
		// Raft knows only the stored vote, and could cast a second one in this term (I27).
		t.respondWithLaterTerm(rpc)
		return true, nil
	}
	t.admitUnknownCandidate(&req.RPCHeader, candidateLast)
	return false, nil
}

// checkTimeoutNow returns an error unless this node may stand for election at once.
func (t *Transport) checkTimeoutNow() error {
	if t.isCandidacyDelayed() {
		return errCandidacyDelayed
	}
	if err := t.opt.Votes.CheckCandidacy(); err != nil {
		return err
	}
	if t.opt.Votes != nil && !t.opt.Votes.IsFree(t.opt.Term()+1) { // this node would stand without a pre-vote
		return election.Refuse("%s may have voted in the next term before it started", t.opt.ID)
	}
	return nil
}

// admitUnknownCandidate makes Raft consider a candidate that is not a voter in this node's configuration but has a
// newer log, in which it may have become a voter. It replaces the id in the header with that of a known voter; Raft
// reads this id only to check membership.
func (t *Transport) admitUnknownCandidate(h *raft.RPCHeader, candidateLast raftstore.EntryID) {
	if t.opt.Votes == nil {
		return
	}
	if voters := t.opt.VoterIDs(); len(voters) > 0 && !slices.Contains(voters, string(h.ID)) && election.IsOlder(t.opt.Votes.Newest(), candidateLast) {
		h.ID = []byte(voters[0])
	}
}

// harden validates an AppendEntries, and adjusts it so that Raft handles it correctly.
func (t *Transport) harden(req *raft.AppendEntriesRequest) (responded func(), err error) {
	// The store treats a gap or an extension as fatal, so one malformed request would stop this node (I11).
	for i, e := range req.Entries {
		switch {
		case e == nil || e.Index != req.PrevLogEntry+1+uint64(i):
			return nil, fmt.Errorf("entries do not follow entry %d", req.PrevLogEntry)
		case len(e.Extensions) != 0:
			return nil, fmt.Errorf("entry %d has extensions", e.Index)
		}
		switch e.Type {
		case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
		case raft.LogConfiguration:
			// Raft panics on a configuration that does not decode.
			if _, err := raftstore.DecodeConfiguration(e.Data); err != nil {
				return nil, fmt.Errorf("entry %d: %w", e.Index, err)
			}
		default:
			return nil, fmt.Errorf("entry %d is of type %d, which logd never writes", e.Index, e.Type)
		}
	}
	if !IsHeartbeat(req) && t.opt.OnAppend != nil {
		// This comes before the clamp. With the clamped index, a node that is far behind would seem to have caught up.
		responded = t.opt.OnAppend(req.Term, req.LeaderCommitIndex)
	}
	raiseToStart(req, t.opt.Start)
	if verified := req.PrevLogEntry + uint64(len(req.Entries)); req.LeaderCommitIndex > verified {
		// Raft commits up to the end of its own log, whose tail may still be a deposed leader's (I6).
		req.LeaderCommitIndex = verified
	}
	if t.opt.Admit != nil {
		if err := t.opt.Admit(req.Entries); err != nil {
			return nil, err
		}
	}
	return responded, nil
}

// raiseToStart moves an AppendEntries that begins below this node's log to the log's start. Everything below the
// start is committed, and so equal to the leader's. Otherwise Raft would not find the previous entry, and
// the leader would forever send a checkpoint that this node already covers.
func raiseToStart(req *raft.AppendEntriesRequest, start func() (index, term uint64)) {
	index, term := start()
	if req.PrevLogEntry >= index || req.PrevLogEntry == 0 && len(req.Entries) == 0 {
		return
	}
	below := min(index-req.PrevLogEntry, uint64(len(req.Entries)))
	req.Entries = req.Entries[below:]
	req.PrevLogEntry = index
	req.PrevLogTerm = term
}
