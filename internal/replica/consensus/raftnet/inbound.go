package raftnet

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Accept takes a connection of a node whose certificate has that name. A goroutine checks the preface, and
// serves the RPCs until the connection or the transport closes.
func (t *Transport) Accept(conn net.Conn, certName string) {
	tracked, err := t.track(conn, true)
	if err != nil {
		_ = conn.Close() // the dialer must see a closed connection
		return
	}
	go func() {
		defer tracked.Close()
		pre, err := t.admit(tracked, certName)
		if err != nil {
			if t.ctx.Err() == nil {
				t.opt.Logger.Warn("raft connection refused", "certificate", certName, "err", err)
			}
			return
		}
		if pre.IsForPacks {
			if err := t.opt.ServePacks(t.ctx, conn, pre.From); err != nil {
				t.opt.Logger.Debug("a call about packs failed", "peer", pre.From, "err", err)
			}
			return
		}
		in := &inbound{t: t, peer: pre.From, wire: newWire(conn, responseSettings), evicted: tracked.evicted}
		in.logFailure(in.serve())
	}()
}

// admit reads and checks the preface.
func (t *Transport) admit(conn *trackedConn, certName string) (preface, error) {
	if err := conn.SetDeadline(time.Now().Add(prefaceTimeout)); err != nil {
		return preface{}, err
	}
	pre, err := readPreface(conn)
	if err != nil {
		return preface{}, err
	}
	if err := pre.check(t.opt.Cluster, t.opt.ID, certName); err != nil {
		return preface{}, err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return preface{}, err
	}
	owner := pre.From
	if pre.IsForPacks {
		owner += " packs" // these must not evict Raft's connections
	}
	oldest, err := t.assign(conn, owner)
	if oldest != nil {
		close(oldest.evicted)
		_ = oldest.Conn.Close() // the goroutine that serves the connection ends, and releases it
	}
	return pre, err
}

// assign records which peer conn belongs to. It returns an error if too many other peers have connections. If this
// peer has too many connections, it returns the oldest one, which the caller must close.
func (t *Transport) assign(conn *trackedConn, peer string) (oldest *trackedConn, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	others := make(map[string]bool)
	var peerConns []*trackedConn
	for c := range t.conns {
		if c.peer == peer {
			peerConns = append(peerConns, c)
		} else if c.peer != "" {
			others[c.peer] = true
		}
	}
	if len(others) >= maxPeers {
		return nil, fmt.Errorf("more than %d peers", maxPeers)
	}
	t.admitted++
	t.arrived.Fire()
	conn.peer = peer
	conn.number = t.admitted
	if len(peerConns) >= maxInbound && peer != "" {
		// The peer has most likely abandoned the oldest one. Refusing the new one instead would lock the peer out.
		oldest = slices.MinFunc(peerConns, func(a, b *trackedConn) int { return cmp.Compare(a.number, b.number) })
		oldest.peer = ""
	}
	return oldest, nil
}

// inbound is a connection on which an authenticated peer sends RPCs. It may stay idle indefinitely, since
// peers keep a few for the next election.
type inbound struct {
	t       *Transport
	peer    string
	wire    *wire
	evicted <-chan struct{} // closed when the connection is evicted for a newer one
}

// logFailure logs the error that ends the connection, unless one of the two nodes has closed it.
func (in *inbound) logFailure(err error) {
	err = unwrapCodecError(err)
	isClosed := isClosedConn(err) || errors.Is(err, io.ErrUnexpectedEOF) || in.t.ctx.Err() != nil
	if err != nil && !isClosed {
		in.t.opt.Logger.Error("raft connection failed", "peer", in.peer, "err", err)
	}
}

// exchange is one RPC and the steps that follow Raft's response.
type exchange struct {
	rpc       raft.RPC
	responses chan raft.RPCResponse     // capacity 1: Raft never blocks on it
	edits     []func(*raft.RPCResponse) // change the response, in this order
	responded func()                    // may be nil

	isAnnouncement bool // the request brings only the commit index
}

func newExchange(req raft.WithRPCHeader) *exchange {
	responses := make(chan raft.RPCResponse, 1)
	return &exchange{rpc: raft.RPC{Command: req, RespChan: responses}, responses: responses}
}

// serve passes the peer's requests to Raft, each after the previous one has its response, and returns when the connection
// fails. While Raft stores a large request, serve reads and decodes the next (see stream).
func (in *inbound) serve() error {
	var responding sync.WaitGroup
	defer responding.Wait()
	for {
		req, err := in.wire.readRequest()
		if err != nil {
			return err
		}
		// Responses carry no id, so one that overtook another would be taken for the response to other entries.
		responding.Wait()
		ex := newExchange(req)
		entries, isAppend := req.(*raft.AppendEntriesRequest)
		large := isAppend && in.t.isLarge(entries) // before Raft owns the request
		ex.isAnnouncement = isAppend && len(entries.Entries) == 0 && !IsHeartbeat(entries)
		if err := in.dispatch(ex); err != nil {
			ex.edits, ex.responded = nil, nil
			ex.rpc.Respond(nil, err)
		}
		if large {
			responding.Go(func() {
				if err := in.respond(ex); err != nil {
					in.logFailure(err)
					_ = in.wire.conn.Close() // ends the read of the next request
				}
			})
			continue
		}
		if err := in.respond(ex); err != nil {
			return err
		}
		if _, isInstall := req.(*raft.InstallSnapshotRequest); isInstall {
			return nil // a part of the checkpoint may be unread; the sender closes the connection too
		}
	}
}

// respond waits for the response of an exchange, and sends it.
func (in *inbound) respond(ex *exchange) error {
	select {
	case resp := <-ex.responses:
		for _, edit := range ex.edits {
			edit(&resp)
		}
		if ex.responded != nil {
			ex.responded()
		}
		if ex.isAnnouncement {
			runtime.Gosched() // readers get the committed records first, since a commit rarely waits for this response
		}
		return in.wire.writeResponse(resp)
	case <-in.t.ctx.Done():
		return errTransportClosed
	}
}

// dispatch checks an RPC and gives it to Raft, unless the transport responds itself. The caller sends a returned error to
// the peer as the response.
func (in *inbound) dispatch(ex *exchange) error {
	t := in.t
	if h := ex.rpc.Command.(raft.WithRPCHeader).GetRPCHeader(); string(h.ID) != in.peer || string(h.Addr) != in.peer {
		// Raft trusts the header, so a peer could otherwise lead or collect votes under another node's id (I11).
		return fmt.Errorf("rpc claims to come from %q, but the connection belongs to %s", h.ID, in.peer)
	}
	var done bool
	var err error
	switch req := ex.rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		err = t.checkEntries(ex, req)
	case *raft.RequestPreVoteRequest:
		done, err = t.checkPreVote(ex.rpc, req, in.peer)
	case *raft.RequestVoteRequest:
		done, err = t.checkVote(ex.rpc, req, in.peer)
	case *raft.TimeoutNowRequest:
		err = t.checkTimeoutNow()
	case *raft.InstallSnapshotRequest:
		return in.receiveCheckpoint(ex.rpc, req)
	}
	if done || err != nil {
		return err
	}
	select {
	case t.rpcs <- ex.rpc:
		return nil
	case <-in.evicted:
		return net.ErrClosed
	case <-t.ctx.Done():
		return errTransportClosed
	}
}
