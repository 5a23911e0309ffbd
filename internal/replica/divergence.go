package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/divergence"
	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// announceTimeout bounds one announcement.
const announceTimeout = 10 * time.Second

// newDetector returns the detector of this run of Raft.
func (e *engine) newDetector() *divergence.Detector {
	return divergence.New(divergence.Config{
		ID: e.cfg.ID, Interval: e.cfg.AnnounceInterval, Announce: e.announceState, Compare: e.cfg.Compare, Diverged: e.stopDiverged,
		Voters:  func() []string { return votersOf(e.peers()) }, // also while Raft stops: without voters no state has a majority
		Leader:  func() string { _, id := e.raft.LeaderWithID(); return string(id) },
		Changed: e.changed, Stop: e.stop, Logger: e.logger, Metrics: e.metrics.compared,
	})
}

// announceState appends an announcement to the log, if this node leads and one is due. The announcement carries the
// fingerprint that this node's state had at the previous announcement.
func (e *engine) announceState(ctx context.Context) {
	v := e.lastView()
	if !v.IsLeader || len(v.Peers) < 2 {
		return
	}
	at, due := e.fsm.announcement()
	if !due && !e.detector.IsInDoubt() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	f := e.raft.Apply(entry.Announce(entry.Announcement{Index: at.Index, Digest: at.Digest, By: e.cfg.ID}), 0)
	if err := e.translateError(future.Await(ctx, f, e.done), "announce the state"); err != nil {
		e.logger.Debug("state not announced", "err", err)
	}
}

// stopDiverged stops this node permanently. If it leads, it first transfers leadership to successor, unless that is "".
func (e *engine) stopDiverged(ctx context.Context, err *datadir.DivergenceError, successor string) {
	// The file comes first: after a restart, nothing else would keep the node from serving its wrong state (I17).
	if err := err.Save(e.cfg.FS, e.cfg.Dir); err != nil {
		e.logger.Error("this node has diverged and could not record that on disk: do not start it again with this data", "err", err)
	}
	if successor != "" && e.lastView().IsLeader {
		// Wait at most as long as an election takes: by then the others elect a leader themselves.
		ctx, cancel := context.WithTimeout(ctx, e.transferTimeout())
		if err := e.transfer(ctx, successor); err != nil {
			e.logger.Warn("leadership transfer failed; an election will follow", "node", e.cfg.ID, "err", err)
		}
		cancel()
	}
	e.fail(err)
}

// lostRecords returns a DivergenceError if err says that a leader wants to replace entries that the node
// knows to be committed. Otherwise it returns nil.
func lostRecords(node string, err error) *datadir.DivergenceError {
	var refused *commitlog.CommittedError
	if !errors.As(err, &refused) {
		return nil
	}
	return &datadir.DivergenceError{Node: node, Index: refused.Committed, Lost: refused.From}
}

// CompareHash returns the fingerprint that this node's state had just after the announcement at index, if the node
// still remembers it. name is the certificate name of the asking node, and digest is that node's fingerprint. The error
// is an apierr.Behind if this node has not applied the entry yet. If the fingerprints differ, this node also starts to
// compare with other nodes. The call makes a leader announce its state even without new writes, because that may show
// the asking node whether it has diverged.
func (r *Replica) CompareHash(name string, index, digest uint64) (known bool, own uint64, err error) {
	e := r.engine.Load()
	if e == nil {
		return false, 0, ErrNotRunning
	}
	own, known, applied := e.fsm.fingerprintAt(index)
	if applied < index {
		return false, 0, apierr.Behind{Visible: uint64(r.nextPosition())}
	}
	if !machine.IsComparable(digest) {
		return false, own, nil // fingerprints of different versions cannot be compared
	}
	peers := e.peers()
	asker := slices.IndexFunc(peers, func(p Peer) bool { return identity.NameOf(p.ID) == name })
	if asker < 0 {
		return known, own, nil // the asking node is not in the configuration, so its fingerprint does not count
	}
	e.fsm.requestAnnouncements()
	if known && own != digest {
		e.detector.Differs(divergence.Note{Index: index, Digest: own}, peers[asker].ID, digest)
	}
	return known, own, nil
}
