package raftnet

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
)

// Ask asks one voter for its frontiers, and retries until it responds or ctx ends.
//
// The question is a request for a pre-vote in term 0, which changes nothing at a voter
// of any version.
func (t *Transport) Ask(ctx context.Context, id string) (election.Answer, bool) {
	req := &raft.RequestPreVoteRequest{RPCHeader: t.header()}
	backoff := wait.Backoff{Min: minRetryPause, Max: maxRetryPause}
	for ctx.Err() == nil {
		resp := &raft.RequestPreVoteResponse{}
		err := t.retryOnClosedConn(func() error {
			return t.out.RequestPreVote(raft.ServerID(id), raft.ServerAddress(id), req, resp)
		})
		if err == nil {
			frontiers, _ := election.Decode(resp.Addr) // none from an older version
			return election.Answer{Term: resp.Term, Frontiers: frontiers}, true
		}
		wait.SleepUnless(backoff.Next(), ctx.Done())
	}
	return election.Answer{}, false
}

// header returns the header of a request or a response from this node.
func (t *Transport) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.opt.ID), Addr: []byte(t.opt.ID)}
}

// respondToAsk responds to another node's Ask.
func (t *Transport) respondToAsk(rpc raft.RPC, asker string) error {
	voters := t.opt.VoterIDs()
	if len(voters) == 0 {
		return errStarting // the other node asks again
	}
	header := t.header()
	header.Addr = t.opt.Votes.Answer(asker, voters)
	rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: t.opt.Term()}, nil)
	return nil
}

var errStarting = errors.New("this node has just started and cannot tell yet")

// respondWithLaterTerm responds to a candidate of a term in which this node may have voted. The response names a later term.
// The candidate adopts that term, and stands for election in the following one.
func (t *Transport) respondWithLaterTerm(rpc raft.RPC) {
	header := t.header()
	term := max(t.opt.Term(), t.opt.Votes.FreeTerm())
	if _, pre := rpc.Command.(*raft.RequestPreVoteRequest); pre {
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: term}, nil)
		return
	}
	rpc.Respond(&raft.RequestVoteResponse{RPCHeader: header, Term: term}, nil)
}

// newestOf returns the newest entry that a peer has after it accepted req.
func newestOf(req *raft.AppendEntriesRequest) raftstore.EntryID {
	if n := len(req.Entries); n > 0 {
		return raftstore.EntryID{Index: req.Entries[n-1].Index, Term: req.Entries[n-1].Term}
	}
	return raftstore.EntryID{Index: req.PrevLogEntry, Term: req.PrevLogTerm}
}

// heartbeatFrontiers returns the field of a heartbeat that carries frontiers.
func heartbeatFrontiers(req *raft.AppendEntriesRequest) *[]byte {
	return &req.Leader //nolint:staticcheck // SA1019: Raft ignores this field when the header has an address
}

// voteFrontiers returns the field of a request for a vote that carries frontiers.
func voteFrontiers(req *raft.RequestVoteRequest) *[]byte {
	return &req.Candidate //nolint:staticcheck // SA1019: Raft ignores this field when the header has an address
}

// tryTimeout bounds an attempt to connect.
const tryTimeout = 2 * time.Second

// Probe connects to a node as Raft does, and closes the connection.
func (t *Transport) Probe(id string) error {
	conn, err := (&outbound{t: t}).Dial(raft.ServerAddress(id), tryTimeout)
	if err != nil {
		return err
	}
	return conn.Close()
}
