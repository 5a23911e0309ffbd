package raftnet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
)

const (
	// installTimeout is how long a follower waits for more of a checkpoint, besides the time for up to one MiB on the
	// slowest link.
	installTimeout = 10 * time.Second
	// stallTimeout is how long a leader waits for a large transfer to progress. The slowest link empties the kernel's
	// buffers in that time.
	stallTimeout = installTimeout + 8*maxExtraPerMiB
	// loadPerMiB is the time that a follower gets to load a checkpoint.
	loadPerMiB = 250 * time.Millisecond
)

// ErrStateNeeded is a follower's response to an InstallSnapshot without a state, if its log does not cover the
// checkpoint. Its text is part of the protocol.
var ErrStateNeeded = errors.New("this node needs the checkpoint's state")

// InstallSnapshot implements raft.Transport. A follower that installs a checkpoint restarts its Raft, and responds only
// to the next request.
func (t *Transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	send := t.sendSmall
	if req.Size > raftstore.SmallBytes {
		send = t.sendLarge
	}
	err := send(id, addr, req, resp, data)
	if t.opt.Votes != nil && err == nil && resp.Success {
		t.opt.Votes.Frontiers.Raise(string(id), raftstore.EntryID{Index: req.LastLogIndex, Term: req.LastLogTerm})
	}
	return err
}

// sendSmall sends the state with every request, as nodes that read only formats 1 and 2 expect.
func (t *Transport) sendSmall(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	state, err := io.ReadAll(data)
	if err != nil {
		return fmt.Errorf("read checkpoint: %w", err)
	}
	return t.retryWhileReplicating(id, req.Term, isDialError, func() error { return t.out.InstallSnapshot(id, addr, req, resp, bytes.NewReader(state)) })
}

// sendLarge offers the checkpoint without its state, and sends the state once if the follower needs it. It does not wait
// for a follower that is down: the open file would keep its disk space, and be outdated when the follower returns.
func (t *Transport) sendLarge(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	empty := *req
	empty.Size = 0
	offer := func() error { return t.out.InstallSnapshot(id, addr, &empty, resp, bytes.NewReader(nil)) }
	if err := t.retryOnClosedConn(offer); err == nil || err.Error() != ErrStateNeeded.Error() {
		return err
	}
	if err := unwrapCodecError(t.out.InstallSnapshot(id, addr, req, resp, data)); !isClosedConn(err) {
		return err
	}
	restarted := time.Now().Add(installTimeout + timeFor(req.Size, loadPerMiB))
	return t.retryWhileReplicating(id, req.Term, func(err error) bool { return isUnreachable(err) && time.Now().Before(restarted) }, offer)
}

// receiveCheckpoint passes an InstallSnapshot to Options.Install. Raft itself never sees it.
func (in *inbound) receiveCheckpoint(rpc raft.RPC, req *raft.InstallSnapshotRequest) error {
	if req.Size < 0 || req.Size > raftstore.MaxStateBytes || len(req.Configuration) > raftstore.SmallBytes {
		return fmt.Errorf("checkpoint of %d bytes is too large", req.Size)
	}
	if req.Size > raftstore.SmallBytes { // the disk reserve has space for one
		if !in.t.isReceiving.CompareAndSwap(false, true) {
			return errors.New("this node is receiving another checkpoint")
		}
		defer in.t.isReceiving.Store(false)
	}
	in.wire.from.left = req.Size
	state := &stateReader{wire: in.wire, left: req.Size}
	in.t.opt.Install(rpc, req, state)
	_, _ = io.Copy(io.Discard, state) // the leader reads the response only after it has sent everything
	return nil
}

// stateReader reads the state that follows an InstallSnapshot. It times each read, since no fixed time suits all sizes.
type stateReader struct {
	wire *wire
	left int64
	err  error // the first failure
}

// Read implements io.Reader.
func (r *stateReader) Read(p []byte) (n int, err error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	if r.err != nil {
		return 0, r.err
	}
	if err = r.wire.conn.SetReadDeadline(time.Now().Add(installTimeout + timeFor(min(r.left, 1<<20), maxExtraPerMiB))); err == nil {
		n, err = r.wire.r.Read(p[:min(int64(len(p)), r.left)])
	}
	r.left -= int64(n)
	if err != nil && r.left > 0 {
		r.err = fmt.Errorf("read checkpoint: %d bytes are missing: %w", r.left, err)
	}
	return n, r.err
}
