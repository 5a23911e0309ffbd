package commitlog

import "context"

// This file has the methods of Log that delegate to the scrubber and the repairer.

// Damage returns the known damage, in rising order. The caller owns the slice.
func (l *Log) Damage() []Damage {
	l.mu.RLock()
	defer l.mu.RUnlock()
	out := make([]Damage, 0, len(l.damage.runs))
	for _, d := range l.damage.runs {
		out = append(out, d.Damage)
	}
	return out
}

// Quarantined reports whether the log can be read, but neither appended to nor cut: Open
// found damage above the newest checkpoint, and it is not repaired yet.
func (l *Log) Quarantined() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.damage.quarantined
}

// Scrub reads and verifies everything the log has on disk once: segment headers, every
// frame's header and payload up to the durable end, the offset index, the start record.
// It goes on behind damage, which it notes as a read would (Damage, OnDamage). It returns
// when the pass is over, ctx ends (with its cause), the log closes, or the disk cannot be
// read.
//
// The pass begins with the segment that has the entry from. To resume an interrupted pass, the caller passes
// its Scrubbed.Position. If the log has no such entry, the pass begins at the start, as with 0.
//
// Scrub calls pace before it reads that many bytes, and holds no lock meanwhile: pace
// sets the speed by blocking. Scrub may run beside everything else. It fills no cache,
// and skips entries truncated, expired or reset meanwhile. One pass runs at a time.
func (l *Log) Scrub(ctx context.Context, from uint64, pace func(ctx context.Context, bytes int64) error) error {
	return l.disk.report(l.scrubber.scrub(ctx, from, pace))
}

// Repair durably replaces damaged entries with entries from a peer, and returns how many it replaced. The
// entries must be consecutive. Entries that are not damaged here are only compared with this log's. committed
// is the peer's commit index.
//
// Repair needs one of the proofs that Damage describes: the damaged entry is pinned; or
// the entries reach to After, and agree with it; or they are committed. Committed entries
// may also replace the first part of the damage. A *ProofError says why no proof holds.
// Damage before that one is repaired all the same. Repair returns no error if it repaired
// something and the rest is only unproven. *NoSpaceError changes no entry that was whole.
//
// Repair writes the same bytes to their old places. A crash during it leaves the damage, or less of it. When
// no damage above the newest checkpoint is left, the log is as it was before the damage, and the quarantine
// ends.
func (l *Log) Repair(entries []Entry, committed uint64) (n uint64, err error) {
	n, err = l.repairs.repair(entries, committed)
	return n, l.disk.report(err)
}

// DropDamagedTail ends the log before the entry from, durably. Damage begins with that
// entry, or the log is quarantined. The caller must not append meanwhile, and has the
// proof that no entry from there on was ever committed or can be: enough voters have
// answered that they lack it. *CommittedError refuses to drop an entry that is known to
// be committed here. The entry before from must be readable.
func (l *Log) DropDamagedTail(from uint64) error { return l.disk.report(l.repairs.dropTail(from)) }
