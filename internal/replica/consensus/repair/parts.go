package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/pkg/commitlog"
)

// maxUnprovenBytes bounds the bytes of a peer's entries that wait in memory for a later entry to prove them. It is
// more than a leader has in flight.
const maxUnprovenBytes = 64 << 20

// voterWaitHeartbeats is how many heartbeats a node that lost its term waits for the remaining voters, although enough
// voters have responded.
const voterWaitHeartbeats = 20

// errStopWalk ends a walk over entries.
var errStopWalk = errors.New("enough")

// repairEntries repairs one run of corrupt entries. It asks the peers in turn, and accepts only replacements that are
// proven correct. If no peer supplies any, and retention has removed the entries from a peer, it moves the start of
// this node's log forward to the start of that peer's log.
func (r *Repairer) repairEntries(ctx context.Context, d commitlog.Damage, peers []string) error {
	laterStarts := map[string]uint64{} // by peer, the start of its log, if it lacks the first corrupt entry
	first := d.First
	err := tryPeers(ctx, peers, func(ctx context.Context, id string) (bool, error) {
		f := &runRepair{r: r, d: d, anchor: anchorOf(r.Store.Damage().Log, d)}
		last := max(d.Last, f.anchor.Index)
		if d.Open {
			last = ^uint64(0)
		}
		err := r.Source.Entries(ctx, id, d.First, last, f.take)
		if errors.Is(err, errStopWalk) {
			err = nil
		}
		if f.n > 0 {
			r.Logger.Info("entries repaired", "node", r.ID, "from", id, "first", d.First, "entries", f.n)
		}
		d.First += f.n
		if f.peerStart >= d.First {
			laterStarts[id] = f.peerStart
		}
		if err == nil {
			err = f.refused
		}
		return d.First > d.Last && !d.Open, err
	})
	// Moving the start gives up entries, so it waits while the peers' entries still make progress.
	if err == nil || len(laterStarts) == 0 || d.First > first {
		return err
	}
	if baseErr := r.repairBase(ctx, laterStarts); baseErr != nil {
		return errors.Join(err, baseErr)
	}
	return nil
}

// anchorOf returns the first entry after d whose term is known. It skips other corruption that follows d without
// a gap.
func anchorOf(list []commitlog.Damage, d commitlog.Damage) commitlog.Anchor {
	for _, l := range list {
		if !d.After.Known && l.First == d.Last+1 {
			d = l
		}
	}
	if !d.After.Known {
		return commitlog.Anchor{}
	}
	return d.After
}

// runRepair replaces one run of corrupt entries with a peer's entries.
type runRepair struct {
	r         *Repairer
	d         commitlog.Damage // as it was before the repair
	anchor    commitlog.Anchor // this node's next entry after d whose term is known
	run       []commitlog.Entry
	bytes     int
	n         uint64 // entries replaced
	refused   error  // why the rest were not replaced
	peerStart uint64 // the index just before the peer's log; set if the peer lacks the requested entry
}

// take implements Source.Entries' callback.
func (f *runRepair) take(x Extract) error {
	if len(x.Entries) == 0 {
		f.peerStart = x.First - 1
		f.refused = fmt.Errorf("has no readable entry %d, its log is [%d, %d]", f.d.First+f.n, x.First, x.Last)
		return nil
	}
	commit := x.Commit
	f.bytes += dataBytes(x.Entries)
	f.run = append(f.run, x.Entries...)
	end := f.run[len(f.run)-1].Index
	part := f.run
	reached := end >= max(f.d.Last, f.anchor.Index)
	f.refused = nil
	if f.d.NeedsWholeRun && end < min(f.d.Last, x.Last) {
		f.refused = fmt.Errorf("has no readable entry %d", end+1) // unless more entries follow
		return nil
	}
	switch {
	case f.d.Open || !reached:
		// Without an anchor, an uncommitted entry of the peer may differ from the one that this node acknowledged.
		part = committedOf(f.run, commit)
		if f.d.NeedsWholeRun && commit < f.d.Last && end < x.Last {
			part = nil // the anchor may yet prove the rest of the run
		}
	case f.anchor.Known && f.run[f.anchor.Index-f.run[0].Index].Term == f.anchor.Term:
		// Log Matching: both logs are identical up to the anchor.
		commit = max(commit, f.anchor.Index)
	}
	if len(part) == 0 {
		switch {
		case f.d.Open:
			return errStopWalk
		case f.bytes > maxUnprovenBytes:
			f.refused = fmt.Errorf("this node cannot verify the peer's %d bytes of entries from entry %d on", f.bytes, f.run[0].Index)
			return errStopWalk
		}
		return nil
	}
	n, err := f.r.storeEntries(part, commit)
	f.n += n
	if err != nil {
		f.refused = err
		return errStopWalk
	}
	f.run = f.run[len(part):]
	f.bytes = dataBytes(f.run)
	return nil
}

// dataBytes returns the total size of the entries' data.
func dataBytes(entries []commitlog.Entry) (n int) {
	for i := range entries {
		n += len(entries[i].Data)
	}
	return n
}

// committedOf returns the leading entries that are at or below the commit index.
func committedOf(run []commitlog.Entry, commit uint64) []commitlog.Entry {
	n := 0
	for n < len(run) && run[n].Index <= commit {
		n++
	}
	return run[:n]
}

// storeEntries passes proven entries to the store. If the store finds that a committed entry differs from its own,
// then its own entry and all later ones were never committed: an old leader wrote them, and no other node has
// them. storeEntries cuts that tail off.
func (r *Repairer) storeEntries(part []commitlog.Entry, commit uint64) (n uint64, err error) {
	n, err = r.guardedRepair(part, commit)
	defer func() { r.metrics.entries.Add(float64(n)) }()
	var proof *commitlog.ProofError
	if err == nil || !errors.As(err, &proof) {
		return n, err
	}
	for _, e := range committedOf(part, commit) {
		d, ok := corruptionAt(r.Store.Damage(), e.Index)
		if !ok {
			continue
		}
		m, rerr := r.guardedRepair([]commitlog.Entry{e}, commit)
		n += m
		switch {
		case rerr == nil:
			continue
		case !errors.As(rerr, &proof) || proof.Unproven: // only a contradiction shows that this node's entry differs
			return n, rerr
		case !d.Before.Known || r.Node.IsRaftRunning():
			// A cut needs the term of the entry before it, and a running Raft would not notice that its log has shrunk.
			return n, rerr
		}
		if committed := r.Node.Committed(); e.Index <= committed {
			if d.Pinned && d.Term != e.Term { // the others have gone on without this entry
				r.Node.Fail(&commitlog.CommittedError{From: e.Index, Committed: committed})
			}
			return n, rerr
		}
		r.Logger.Warn("the end of the log was never committed and is truncated", "node", r.ID, "from", e.Index, "why", rerr)
		return n, r.dropTail(e.Index)
	}
	return n, err
}

// guardedRepair calls Store.Repair within Node.Guard.
func (r *Repairer) guardedRepair(entries []commitlog.Entry, commit uint64) (n uint64, err error) {
	err = r.Node.Guard(func() (err error) {
		n, err = r.Store.Repair(entries, commit)
		return err
	})
	return n, err
}

// dropTail truncates the log, starting at a corrupt entry. The caller has proved that this entry was never committed
// and never can be.
func (r *Repairer) dropTail(from uint64) error {
	r.metrics.drops.Inc()
	return r.Node.Guard(func() error { return r.Store.DropDamagedTail(from) })
}

// corruptionAt finds the corruption that begins at an entry.
func corruptionAt(d raftstore.Damage, first uint64) (commitlog.Damage, bool) {
	for _, l := range d.Log {
		if l.First == first {
			return l, true
		}
	}
	return commitlog.Damage{}, false
}

// observation is a voter's response about its log at one entry.
type observation struct {
	PeerState
	last         uint64 // the last index of its log
	at           uint64 // the entry asked for
	term         uint64 // the term of that entry in the voter's log; 0: the voter lacks it
	isConclusive bool   // the voter has the entry, or its log ends before it
}

// repairTail cuts off a corrupt end of the log that no peer could prove, if the voters' responses show that it was
// never committed and never can be (see isNeverCommitted). Otherwise the tail stays, and the node waits.
func (r *Repairer) repairTail(ctx context.Context, d commitlog.Damage, knownVoters []string) error {
	ownTerm := uint64(0)
	if r.Store.Damage().Stable == nil {
		ownTerm = r.Store.Term()
	}
	var witnesses []witness
	var errs []error
	for _, id := range knownVoters {
		if id == r.ID {
			continue
		}
		o, err := r.observe(ctx, id, d.First)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", id, err))
			continue
		}
		if r.HasLostEntries != nil && r.HasLostEntries(id, d.First, o.Newest) {
			// A restored voter may have helped to commit the entry, so its lack of the entry proves nothing.
			errs = append(errs, fmt.Errorf("%s: lacks entries that it had acknowledged", id))
			witnesses = append(witnesses, witness{id: id, PeerState: o.PeerState})
			continue
		}
		first, ok := r.firstResponses[id]
		if !ok {
			first = o
			r.firstResponses[id] = o
		}
		w := witness{id: id, PeerState: o.PeerState}
		w.lacks = o.isConclusive && (o.term == 0 || ownTerm != 0 && o.term > ownTerm)
		if !w.lacks && first.Running && first.last < d.First {
			// The voter's log ended before the corruption when it first responded. This node cannot have acknowledged more
			// entries than that log had, either to the voter or to the leader that the voter followed.
			w.PeerState = first.PeerState
			w.lacks = true
		}
		witnesses = append(witnesses, w)
	}
	if isNeverCommitted(r.ID, ownTerm, [][]string{knownVoters}, witnesses) {
		r.Logger.Warn("the corrupt end of the log was never committed and is truncated", "node", r.ID, "from", d.First, "own_term", ownTerm)
		return r.dropTail(d.First)
	}
	lacking := 0
	for _, w := range witnesses {
		if w.lacks {
			lacking++
		}
	}
	errs = append(errs, fmt.Errorf("entry %d may have been committed: %d of %d other voters say that they lack it", d.First, lacking, len(knownVoters)-1))
	return errors.Join(errs...)
}

// observe asks a voter for its PeerState, and then for its entry at the given index.
func (r *Repairer) observe(ctx context.Context, id string, at uint64) (o observation, err error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	// The term is read first. In the other order, the voter could store the entry in between and then enter a later term,
	// and would count as one that can never acknowledge it.
	o.PeerState, err = r.Source.PeerState(ctx, id)
	if err != nil {
		return o, err
	}
	o.at = at
	err = r.Source.Entries(ctx, id, at, at, func(x Extract) error {
		o.last = x.Last
		if len(x.Entries) > 0 {
			o.term = x.Entries[0].Term
			o.isConclusive = true
		} else {
			// An entry that the voter has deleted or cannot read may well be committed.
			o.isConclusive = x.Last < at
		}
		return nil
	})
	return o, err
}

// repairStable repairs a lost term and vote. It moves this node to a new term in which it has certainly not voted (see
// safeTerm).
func (r *Repairer) repairStable(ctx context.Context, knownVoters []string) error {
	var witnesses []witness
	var errs []error
	voters := slices.Clone(knownVoters)
	for i := 0; i < min(len(voters), maxPeers); i++ {
		id := voters[i]
		if id == r.ID {
			continue
		}
		askCtx, cancel := context.WithTimeout(ctx, responseTimeout)
		st, err := r.Source.PeerState(askCtx, id)
		cancel()
		if err == nil && st.Term == 0 {
			err = errors.New("does not know its term")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", id, err))
			continue
		}
		witnesses = append(witnesses, witness{id: id, PeerState: st})
		for _, voter := range st.Voters { // the cluster may have grown while this node was away
			if !slices.Contains(voters, voter) {
				voters = append(voters, voter)
			}
		}
	}
	term, ok := safeTerm(r.ID, r.Store.Damage().TermAtLeast, [][]string{knownVoters}, witnesses)
	if !ok {
		return errors.Join(append(errs, fmt.Errorf("only %d other voters reported their term, which is too few; if a voter has been replaced, replace this node too", len(witnesses)))...)
	}
	if len(witnesses) < len(knownVoters)-1 && time.Since(r.corruptedSince) < voterWaitHeartbeats*r.Heartbeat {
		return errors.Join(errs...) // if all voters respond, the new term need not jump by termMargin
	}
	r.Logger.Warn("this node has lost its term and vote; it moves to a new term in which it cannot have voted", "node", r.ID, "term", term, "told_by", len(witnesses))
	return r.Node.Guard(func() error { return r.Store.RepairStable(term) })
}
