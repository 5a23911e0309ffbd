package replica

import (
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// install handles a checkpoint from the leader. If this node's log already covers it, install responds at
// once. Otherwise Run stops Raft and installs it.
func (e *engine) install(rpc raft.RPC, req *raft.InstallSnapshotRequest, state io.Reader) {
	if e.respondUnlessNeeded(rpc, req) {
		return
	}
	if req.Size == 0 {
		rpc.Respond(nil, raftnet.ErrStateNeeded)
		return
	}
	config, err := raftstore.DecodeConfiguration(req.Configuration)
	if err != nil {
		rpc.Respond(nil, err)
		return
	}
	ctx := e.trans.Context()
	in, err := e.repair.Receive(ctx, raftstore.Checkpoint{
		Index: req.LastLogIndex, Term: req.LastLogTerm, Config: config, ConfigIndex: req.ConfigurationIndex,
	}, state)
	if err != nil {
		e.logger.Warn("checkpoint not received; the leader sends it again", "index", req.LastLogIndex, "bytes", req.Size, "err", err)
		rpc.Respond(nil, err)
		return
	}
	if !e.respondUnlessNeeded(rpc, req) { // the term or the log may have changed during the transfer
		select {
		case e.installs <- in:
			return // no response: Raft stops, and the leader asks again
		case <-ctx.Done():
		}
	}
	in.Discard()
}

// respondUnlessNeeded responds and returns true, unless this node has to install the checkpoint.
func (e *engine) respondUnlessNeeded(rpc raft.RPC, req *raft.InstallSnapshotRequest) bool {
	term := e.term()
	resp := &raft.InstallSnapshotResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(e.cfg.ID), Addr: []byte(e.cfg.ID)},
		Term:      term,
	}
	switch {
	case req.Term < term:
		// A deposed leader must not replace this node's data. The term in the response makes it step down.
		rpc.Respond(resp, nil)
		return true
	case req.Term > term:
		// Only Raft may adopt a term, and the leader's next heartbeat makes it do so.
		rpc.Respond(nil, fmt.Errorf("this node does not know term %d yet", req.Term))
		return true
	}
	holds, below, err := e.store.HasEntry(req.LastLogIndex, req.LastLogTerm)
	switch {
	case e.isRepairable(err):
		// The entry is corrupt, so it is unknown whether the log covers the checkpoint. The leader sends it again.
		rpc.Respond(nil, err)
		return true
	case err != nil:
		e.store.Fail(err)
	}
	// An install drops the whole log, and so would drop acknowledged entries after the checkpoint (I7).
	if holds || below {
		resp.Success = true
		rpc.Respond(resp, nil)
		return true
	}
	return false
}

// reinstall replaces all of this node's data with a received checkpoint, and starts Raft again.
func (r *Replica) reinstall(in *raftstore.Sink) error {
	defer r.waitUnlessHung(in.Discard)
	r.lifecycleMu.Lock()
	defer r.lifecycleMu.Unlock()
	e := r.engine.Load()
	if e == nil {
		return nil
	}
	committed := max(e.raft.CommitIndex(), e.fsm.applied.Load())
	r.stopEngine()
	holds, below, err := r.store.HasEntry(in.Index, in.Term)
	switch {
	case r.isRepairable(err): // the leader sends the checkpoint again
	case err != nil:
		return err
	case holds || below: // AppendEntries has brought the checkpoint's entry meanwhile
	case in.Index <= committed:
		// The leader contradicts a committed entry. This node may have the last copy of acknowledged records.
		return fmt.Errorf("leader's checkpoint at entry %d, term %d: %w", in.Index, in.Term,
			&commitlog.CommittedError{From: in.Index, Committed: committed})
	default:
		err := r.guard(func() error {
			// After a crash, the node would otherwise take the replaced entries for lost, and withhold its vote (I27).
			r.beforeReplace(raftstore.EntryID{Index: in.Index, Term: in.Term})
			return r.reserve.WithBallast(func() error { return r.store.Install(in) })
		})
		switch {
		case vfs.IsFull(err):
			// The leader sends the checkpoint again, at Raft's pace.
			r.logger.Warn("checkpoint not installed: the disk is full", "index", in.Index, "err", err)
		case err != nil:
			return err
		default:
			r.metrics.installs.Inc()
			r.logger.Info("checkpoint installed", "index", in.Index, "offset", in.Next)
		}
	}
	r.repair.Wake() // if Raft cannot be started, the repair has to know
	return r.startUnlessCorrupt()
}
