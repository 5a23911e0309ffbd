package raftnet

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/replica/election"
)

// installTimeout bounds the reading of a checkpoint a leader sends.
const installTimeout = 10 * time.Second

// peer is an authenticated node that connects to this one. A raft.RPC does not say which connection it came
// from, so every peer has its own NetworkTransport, which identifies the sender of its RPCs.
type peer struct {
	t   *Transport
	id  string
	net *raft.NetworkTransport
	in  chan net.Conn // unbuffered: accepted connections on their way to net

	ctx    context.Context //nolint:containedctx // ends with the transport's, or when the peer is forgotten
	cancel context.CancelFunc
}

// Accept implements net.Listener for the peer's NetworkTransport.
func (p *peer) Accept() (net.Conn, error) {
	select {
	case c := <-p.in:
		return c, nil
	case <-p.ctx.Done():
		return nil, errTransportClosed
	}
}

// Close implements net.Listener.
func (p *peer) Close() error { return nil }

// Addr implements net.Listener.
func (p *peer) Addr() net.Addr { return Addr(p.t.opt.ID) }

// Dial implements raft.StreamLayer; this half never dials.
func (p *peer) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, errTransportClosed
}

// Accept takes a connection of a node whose certificate has that name: it reads
// and checks the preface and hands the connection to its peer's transport.
func (t *Transport) Accept(conn net.Conn, certName string) {
	tracked, err := t.track(conn, true)
	if err != nil {
		_ = conn.Close() // the dialer must see a closed connection
		return
	}
	go func() {
		if err := t.admit(tracked, certName); err != nil {
			if t.ctx.Err() == nil {
				t.opt.Logger.Warn("raft connection refused", "certificate", certName, "err", err)
			}
			_ = tracked.Close()
		}
	}()
}

func (t *Transport) admit(conn *trackedConn, certName string) error {
	if err := conn.SetDeadline(time.Now().Add(prefaceTimeout)); err != nil {
		return err
	}
	pre, err := readPreface(conn)
	if err != nil {
		return err
	}
	if err := pre.check(t.opt.Cluster, t.opt.ID, certName); err != nil && t.opt.Rules.Preface {
		return err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	p, err := t.peer(pre.From, conn)
	if err != nil {
		return err
	}
	// The library allocates 256 KiB for a connection. Wait for a first byte, so that a connection from Try
	// does not cost that.
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		_ = conn.Close() // nothing was asked, so nothing is refused
		return nil       //nolint:nilerr // likewise
	}
	select {
	case p.in <- &servedConn{conn, first}:
		return nil
	case <-p.ctx.Done():
		return errTransportClosed
	}
}

// servedConn is a connection under its peer's NetworkTransport. It sets the deadline of each write; a
// connection may stay idle between RPCs indefinitely, since peers keep a few for the next election.
type servedConn struct {
	*trackedConn
	unread []byte // taken from the connection already
}

// Read returns the unread bytes first.
func (c *servedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.trackedConn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Write writes under a deadline of its own.
func (c *servedConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return 0, err
	}
	return c.trackedConn.Write(b)
}

// peer finds or creates the peer with that id, and assigns conn to it.
func (t *Transport) peer(id string, conn *trackedConn) (*peer, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, errTransportClosed
	}
	if p := t.peers[id]; p != nil {
		conn.peer = id
		return p, nil
	}
	if len(t.peers) >= maxPeers && !t.forget() {
		return nil, fmt.Errorf("more than %d peers", maxPeers)
	}
	conn.peer = id
	p := &peer{t: t, id: id, in: make(chan net.Conn)}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	p.net = raft.NewNetworkTransportWithConfig(t.netConfig(p))
	t.peers[id] = p
	t.wg.Add(1)
	go func() {
		defer t.wg.Done()
		p.merge()
	}()
	return p, nil
}

// forget removes the peers without an open connection, such as nodes that were replaced while this one ran.
// The caller holds mu.
func (t *Transport) forget() (some bool) {
	open := make(map[string]bool)
	for c := range t.conns {
		open[c.peer] = true
	}
	for id, p := range t.peers {
		if !open[id] {
			delete(t.peers, id)
			p.cancel()
			_ = p.net.Close() // it has no listener, and no connection
			some = true
		}
	}
	return some
}

// merge passes the peer's RPCs on to Raft, checked and hardened.
func (p *peer) merge() {
	for {
		select {
		case rpc := <-p.net.Consumer():
			if err := p.serve(rpc); err != nil {
				rpc.Respond(nil, err)
			}
		case <-p.ctx.Done():
			return
		}
	}
}

// serve passes one RPC on. An error is the answer to it.
func (p *peer) serve(rpc raft.RPC) error {
	t := p.t
	h, ok := rpc.Command.(raft.WithRPCHeader)
	if !ok {
		return fmt.Errorf("rpc without a header")
	}
	if hdr := h.GetRPCHeader(); string(hdr.ID) != p.id || string(hdr.Addr) != p.id {
		return fmt.Errorf("rpc claims to come from %q, but the connection belongs to %s", hdr.ID, p.id)
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if t.opt.Votes != nil && IsHeartbeat(req) {
			t.opt.Votes.Frontiers.Merge(*inHeartbeat(req))
		}
		answered, err := t.harden(req)
		if err != nil {
			return err
		}
		if t.opt.Low != nil && t.opt.Low() {
			full := t.opt.Full()
			rpc = intercept(t, rpc, func(r *raft.RPCResponse) { addLowSuffix(r, t.opt.Full() != full) })
		}
		if t.opt.Remarks != nil {
			if more := t.opt.Remarks(); len(more) > 0 {
				rpc = intercept(t, rpc, func(r *raft.RPCResponse) { addRemarks(r, more) }) // before lowSuffix, which must come last
			}
		}
		if answered != nil {
			rpc = relay(t, rpc, answered)
		}
	case *raft.RequestPreVoteRequest:
		if req.Term == 0 && t.opt.Votes != nil {
			return t.tell(rpc, p.id)
		}
		if err := t.opt.Votes.Admits(p.id, raftstore.EntryID{Index: req.LastLogIndex, Term: req.LastLogTerm}); err != nil {
			return err
		}
		if !t.opt.Votes.IsFree(req.Term) && t.opt.Leaderless() { // else Raft refuses, and disturbs no leader
			t.sendOn(rpc)
			return nil
		}
		t.introduce(&req.RPCHeader, raftstore.EntryID{Index: req.LastLogIndex, Term: req.LastLogTerm})
	case *raft.RequestVoteRequest:
		if t.opt.Votes != nil {
			t.opt.Votes.Frontiers.Merge(*inVote(req))
		}
		if err := t.opt.Votes.Admits(p.id, raftstore.EntryID{Index: req.LastLogIndex, Term: req.LastLogTerm}); err != nil {
			return err
		}
		if !t.opt.Votes.IsFree(req.Term) {
			t.sendOn(rpc)
			return nil
		}
		t.introduce(&req.RPCHeader, raftstore.EntryID{Index: req.LastLogIndex, Term: req.LastLogTerm})
	case *raft.TimeoutNowRequest:
		if t.isCandidacyDelayed() {
			return errCandidacyDelayed
		}
		if err := t.opt.Votes.Stands(); err != nil {
			return err
		}
		if t.opt.Votes != nil && !t.opt.Votes.IsFree(t.opt.Term()+1) { // it would stand without a pre-vote
			return election.Refuse("%s may have voted in the next term before it started", t.opt.ID)
		}
	case *raft.InstallSnapshotRequest:
		if t.opt.Rules.Install {
			t.wg.Add(1) // safe: merge is in the group, so its count is not zero
			go func() {
				defer t.wg.Done()
				p.receive(rpc, req)
			}()
			return nil
		}
	}
	select {
	case t.rpcs <- rpc:
		return nil
	case <-t.ctx.Done():
		return errTransportClosed
	}
}

// introduce makes Raft accept a candidate that is not a voter in this node's configuration but has a newer
// log, in which it may have become one. It substitutes a voter's id, which Raft reads only for that check.
func (t *Transport) introduce(h *raft.RPCHeader, offer raftstore.EntryID) {
	if t.opt.Votes == nil {
		return
	}
	if voters := t.opt.VoterIDs(); len(voters) > 0 && !slices.Contains(voters, string(h.ID)) && election.IsOlder(t.opt.Votes.Newest(), offer) {
		h.ID = []byte(voters[0])
	}
}

// harden validates an AppendEntries, and adjusts it so that Raft handles it correctly.
func (t *Transport) harden(req *raft.AppendEntriesRequest) (answered func(), err error) {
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
			// Raft panics on one that does not decode.
			if _, err := raftstore.DecodeConfiguration(e.Data); err != nil {
				return nil, fmt.Errorf("entry %d: %w", e.Index, err)
			}
		default:
			return nil, fmt.Errorf("entry %d is of type %d, which logd never writes", e.Index, e.Type)
		}
	}
	if !IsHeartbeat(req) && t.opt.Heard != nil {
		answered = t.opt.Heard(req.Term, req.LeaderCommitIndex)
	}
	if t.opt.Rules.Raise {
		raise(req, t.opt.Start)
	}
	if verified := req.PrevLogEntry + uint64(len(req.Entries)); t.opt.Rules.Clamp && req.LeaderCommitIndex > verified {
		req.LeaderCommitIndex = verified
	}
	if t.opt.Takes != nil {
		if err := t.opt.Takes(req.Entries); err != nil {
			return nil, err
		}
	}
	return answered, nil
}

// raise moves an AppendEntries that begins below this node's log to the log's start. Everything below the
// start is committed, and so equal to the leader's. Otherwise Raft would not find the previous entry, and
// the leader would forever send a checkpoint that this node already covers.
func raise(req *raft.AppendEntriesRequest, start func() (index, term uint64)) {
	index, term := start()
	if req.PrevLogEntry >= index || req.PrevLogEntry == 0 && len(req.Entries) == 0 {
		return
	}
	below := min(index-req.PrevLogEntry, uint64(len(req.Entries)))
	req.Entries = req.Entries[below:]
	req.PrevLogEntry, req.PrevLogTerm = index, term
}

// relay calls answered when Raft has answered rpc.
func relay(t *Transport, rpc raft.RPC, answered func()) raft.RPC {
	return pass(t, rpc, nil, answered)
}

// intercept lets edit change Raft's answer to rpc.
func intercept(t *Transport, rpc raft.RPC, edit func(*raft.RPCResponse)) raft.RPC {
	return pass(t, rpc, edit, nil)
}

func pass(t *Transport, rpc raft.RPC, edit func(*raft.RPCResponse), answered func()) raft.RPC {
	to := rpc.RespChan
	from := make(chan raft.RPCResponse, 1) // capacity 1: Raft never blocks on it
	rpc.RespChan = from
	t.wg.Add(1)
	go func() {
		defer t.wg.Done()
		select {
		case resp := <-from:
			if edit != nil {
				edit(&resp)
			}
			to <- resp // its capacity is 1 as well
			if answered != nil {
				answered()
			}
		case <-t.ctx.Done():
		}
	}()
	return rpc
}

// receive reads the whole checkpoint of an InstallSnapshot, without blocking other RPCs, and passes it to
// Options.Install. Raft itself never sees it.
func (p *peer) receive(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	if req.Size < 0 || req.Size > raftstore.MaxStateBytes || len(req.Configuration) > raftstore.MaxStateBytes {
		rpc.Respond(nil, fmt.Errorf("checkpoint of %d bytes is too large", req.Size))
		return
	}
	state := make([]byte, req.Size)
	late := time.AfterFunc(installTimeout, p.hangUp)
	_, err := io.ReadFull(rpc.Reader, state)
	late.Stop()
	if err != nil {
		rpc.Respond(nil, fmt.Errorf("read checkpoint: %w", err))
		return
	}
	p.t.opt.Install(rpc, req, state)
}

// hangUp closes the peer's inbound connections: one of them is stuck, and an
// RPC does not tell which.
func (p *peer) hangUp() {
	t := p.t
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		if c.peer == p.id {
			_ = c.Conn.Close() // its server ends, and closes it properly
		}
	}
}
