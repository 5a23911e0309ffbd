package commitlog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// Damage is a run of entries that a log has and cannot read: those from First to Last, both
// included. The log serves the others.
//
// Repair replaces them if one of three proofs shows that a peer's entries are the same:
//
//   - Pinned: the frame's own header verifies, so index, term and checksum of the payload are
//     known. Only that payload fits.
//   - After: Raft's Log Matching. If two logs have an entry of the same index and term, they are
//     the same up to that entry. A peer that has the entry After has exactly the entries that are
//     corrupt here.
//   - committed: there is only one committed entry at an index, on all nodes.
type Damage struct {
	First, Last uint64
	// Pinned is true if only the payload of one entry is corrupt. Term is that entry's term.
	Pinned bool
	Term   uint64
	// Open is true if the end of the log is corrupt. Last is then only the last entry that was certainly stored; later
	// entries may have been stored, too. Once all entries up to Last are repaired, First stays at Last+1 until
	// DropDamagedTail is called.
	Open bool
	// NeedsWholeRun is true if Repair needs all entries up to Last in one call, because only their total size shows where
	// the first one belongs. They fit in one segment.
	NeedsWholeRun bool
	// Before is the entry First-1. After is the entry Last or Last+1, whichever is known.
	Before, After Anchor

	Path   string // the file, or the directory where a file is missing
	Place  int64  // the byte offset in it
	Reason string
}

// Anchor is the index and term of an entry next to or within a corrupt run. Known is false if no such term is known.
type Anchor struct {
	Index, Term uint64
	Known       bool
}

func (d Damage) String() string {
	return fmt.Sprintf("entries %d to %d, %s at byte %d: %s", d.First, d.Last, d.Path, d.Place, d.Reason)
}

// Entries returns how many entries are corrupt, as far as is known.
func (d Damage) Entries() uint64 { return d.Last + 1 - d.First }

// DamagedError refuses a call that needs the log to be repaired first.
type DamagedError struct{ Damage Damage }

func (e *DamagedError) Error() string { return "log is corrupt: " + e.Damage.String() }

// ProofError refuses entries as replacements; nothing was changed.
type ProofError struct {
	Damage   Damage
	Unproven bool // true: the entries may be correct; false: they contradict this log
	Reason   string
}

func (e *ProofError) Error() string {
	return fmt.Sprintf("entries do not repair the corruption of %s: %s", e.Damage, e.Reason)
}

// corruption is a Damage plus the details that a repair needs. It is immutable.
type corruption struct {
	Damage
	seg         *segment    // its file has the frames, or should have them; nil: there is no such file
	header      frameHeader // the header of the one frame, if Pinned
	end         int64       // byte offset of the frame after the corruption; 0: the file ends with the corruption
	endsCleanly bool        // the file ends cleanly where the corruption begins: the frames are missing, not garbled
	isClipped   bool        // the corruption begins below the log's start, so Place is only a lower bound
}

// corruptError returns the error of a read of the entry at index, which is corrupt.
func (d *corruption) corruptError(index uint64) error {
	return &CorruptError{Path: d.Path, Place: d.Place, Index: index, Reason: d.Reason}
}

// corruptionList lists the known corruption of a log. Log.mu guards it.
type corruptionList struct {
	metrics *metrics
	runs    []*corruption // sorted by index, not overlapping; replaced, never changed in place
	// quarantined is true while corruption keeps the log from taking entries. Open sets it. The repairer clears
	// it when no corruption is left that blocks the log.
	quarantined bool
}

// at returns the known corrupt run that includes the entry at index, or nil.
func (l *corruptionList) at(index uint64) *corruption {
	n, _ := slices.BinarySearchFunc(l.runs, index, func(d *corruption, i uint64) int { return cmp.Compare(d.Last, i) })
	if n < len(l.runs) && l.runs[n].First <= index {
		return l.runs[n]
	}
	return nil
}

// entries returns how many entries are known to be corrupt.
func (l *corruptionList) entries() (n uint64) {
	for _, d := range l.runs {
		n += d.Entries()
	}
	return n
}

// set replaces the list.
func (l *corruptionList) set(runs []*corruption) {
	l.runs = runs
	l.metrics.corrupted.Set(float64(l.entries()))
}

// replace removes all known corruption that overlaps [first, last] and adds the runs in found. It ignores runs that end at
// or below start, the index before the log's first entry. It returns the runs that were not known before.
func (l *corruptionList) replace(first, last uint64, found []*corruption, start Start) (fresh []*corruption) {
	var kept []*corruption
	for _, d := range l.runs {
		if d.Last < first || d.First > last {
			kept = append(kept, d)
		}
	}
	for _, d := range found {
		// No peer need have entries below the start, so a repair of them might never end.
		if d.Last <= start.Index {
			continue
		}
		d = d.clippedAt(start)
		if l.at(d.First) == nil {
			fresh = append(fresh, d)
		}
		kept = append(kept, d)
	}
	slices.SortFunc(kept, func(a, b *corruption) int { return cmp.Compare(a.First, b.First) })
	l.set(kept)
	return fresh
}

// forget drops the corruption of entries that have left the log: indexes up to start, and indexes at or above cutIndex.
func (l *corruptionList) forget(start Start, cutIndex uint64) {
	if len(l.runs) == 0 {
		return
	}
	var kept []*corruption
	for _, d := range l.runs {
		if d.Last <= start.Index || d.First >= cutIndex {
			continue
		}
		d = d.clippedAt(start)
		if d.Last >= cutIndex {
			c := *d
			c.Last = cutIndex - 1
			c.After = Anchor{}
			c.Open = false
			d = &c
		}
		kept = append(kept, d)
	}
	l.set(kept)
}

// isCorrupt reports whether err means corrupt data, rather than a disk that cannot be read.
func isCorrupt(err error) bool {
	var c *CorruptError
	return errors.As(err, &c)
}
