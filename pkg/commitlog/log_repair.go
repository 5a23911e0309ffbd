package commitlog

import "context"

// This file has the methods of Log that delegate to the scrubber and the repairer.

// Damage returns the known corruption, in rising order. The caller owns the slice.
func (l *Log) Damage() []Damage {
	l.mu.RLock()
	defer l.mu.RUnlock()
	out := make([]Damage, 0, len(l.corruption.runs))
	for _, d := range l.corruption.runs {
		out = append(out, d.Damage)
	}
	return out
}

// Quarantined reports whether the log can be read, but neither appended to nor cut: Open
// found corruption above the newest checkpoint, and it is not repaired yet.
func (l *Log) Quarantined() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.corruption.quarantined
}

// Scrub reads and verifies everything the log has on disk once: segment headers, every
// frame's header and payload up to the durable end, the offset index, the start record.
// It continues after corruption, which it records as a read would (Damage, OnDamage). It returns
// when the pass is over, ctx ends (with its cause), the log closes, or the disk cannot be
// read.
//
// The pass begins with the segment that contains the given entry index. To resume an interrupted pass, the caller
// passes Scrubbed.Position, which is an entry index. If the index is 0 or not in the log, the pass begins at the log's
// start.
//
// Before each read, Scrub calls the function pace with the read's size, and holds no lock that readers or writers
// need. That function limits the speed by blocking. Scrub may run concurrently with all other calls. It fills no
// cache, and skips entries that are truncated, expired or reset meanwhile. One pass runs at a time.
func (l *Log) Scrub(ctx context.Context, from uint64, pace func(ctx context.Context, bytes int64) error) error {
	return l.disk.report(l.scrubber.scrub(ctx, from, pace))
}

// Repair durably replaces corrupt entries with entries from a peer, and returns how many it replaced. The
// entries must be consecutive. Entries that are not corrupt here are only compared with this log's. committed
// is the peer's commit index.
//
// Repair needs one of the proofs that Damage describes: the corrupt entry is pinned; or the entries include
// Damage.After, with the same term; or they are committed. Committed entries may also replace only the first part of a
// corrupt run. A *ProofError says why no proof holds for a run; earlier runs are still repaired. Repair returns no
// error if it repaired something and the remaining entries merely lack a proof. After a *NoSpaceError, all intact
// entries are unchanged.
//
// Repair writes the same bytes to their old byte offsets. A crash during a repair never adds corruption. When
// no corruption above the newest checkpoint is left, the log is as it was before the corruption, and the quarantine
// ends.
func (l *Log) Repair(entries []Entry, committed uint64) (n uint64, err error) {
	n, err = l.repairs.repair(entries, committed)
	return n, l.disk.report(err)
}

// DropDamagedTail durably drops the entry at the given index and all later ones. Either a corrupt run must begin at
// that index, or the log must be quarantined. The preceding entry must be readable, and the caller must not append
// meanwhile. The caller must have proof that none of the dropped entries was or can be committed: enough voters have
// confirmed that they lack the first one. DropDamagedTail returns a *CommittedError if this log knows that one of them
// is committed.
func (l *Log) DropDamagedTail(from uint64) error { return l.disk.report(l.repairs.dropTail(from)) }
