package commitlog

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// repairer replaces corrupt entries with a peer's copies, once it has proved them correct (see Damage,
// L12). repair_quarantine.go decides whether the log may take entries meanwhile, and repair_write.go does
// the writing.
//
// Log.writing is held for all methods unless their comment says otherwise, so only the repairer changes entries.
type repairer struct {
	log *Log
	// endAtOpen holds, while the log is quarantined, the durable end that Open found. Recovery uses it once the log is
	// repaired. It is zero if none was known. Log.writing guards it.
	endAtOpen durableEnd
}

// repair is Log.Repair.
func (r *repairer) repair(entries []Entry, committed uint64) (n uint64, err error) {
	l := r.log
	l.writing.Lock()
	defer l.unlockWriting()
	if err := l.check(); err != nil {
		return 0, err
	}
	if len(entries) == 0 {
		return 0, nil
	}
	if err := checkAppendable(tail{entries[0].Index - 1, 0}, entries); err != nil {
		return 0, err
	}
	r.locateClipped(entries, committed)
	l.mu.RLock()
	runs := l.corruption.runs
	l.mu.RUnlock()
	matched, err := matchedTo(runs, entries)
	if err != nil {
		return 0, err
	}
	var unproven error
	for _, d := range runs {
		m, err := r.repairRun(d, entries, matched, committed)
		n += m
		l.metrics.repaired.Add(float64(m))
		var proof *ProofError
		if errors.As(err, &proof) && proof.Unproven {
			// A later run may have a proof of its own, such as an intact header.
			if unproven == nil {
				unproven = err
			}
			continue
		}
		if err != nil {
			return n, errors.Join(err, r.endQuarantine())
		}
	}
	if err := r.endQuarantine(); err != nil || n > 0 {
		return n, err
	}
	return 0, unproven
}

// matchedTo returns the index up to which the peer's entries certainly equal this log's, by Raft's Log Matching. That
// is the highest Damage.After anchor among the entries. A *ProofError means that the peer's entry at an anchor has a
// different term.
func matchedTo(runs []*corruption, entries []Entry) (matched uint64, err error) {
	for _, d := range runs {
		a := d.After
		if !a.Known || a.Index < entries[0].Index || a.Index > entries[len(entries)-1].Index {
			continue
		}
		if e := &entries[a.Index-entries[0].Index]; e.Term != a.Term {
			return 0, &ProofError{Damage: d.Damage,
				Reason: fmt.Sprintf("entry %d has term %d there and %d here", a.Index, e.Term, a.Term)}
		}
		matched = max(matched, a.Index)
	}
	return matched, nil
}

// repairRun replaces the corrupt entries of d with the peer's entries, and returns how many it replaced. matched is
// the result of matchedTo, and committed is the peer's commit index. A *ProofError means that the peer's entries
// contradict this log, or that no proof covers them.
func (r *repairer) repairRun(d *corruption, entries []Entry, matched, committed uint64) (uint64, error) {
	head := entries[0].Index
	end := entries[len(entries)-1].Index
	isEmpty := d.Last < d.First && !d.Open
	if d.First < head || d.First > end || isEmpty {
		return 0, nil
	}
	last := min(d.Last, end)
	if d.Open {
		last = end // the corruption may reach beyond Last
	}
	part := entries[d.First-head : last+1-head]
	if len(part) == 0 {
		return 0, nil
	}
	refuse := func(format string, args ...any) (uint64, error) {
		return 0, &ProofError{Damage: d.Damage, Reason: fmt.Sprintf(format, args...)}
	}
	// First: do the entries contradict the readable entries before and after the corruption?
	prevTerm, known := r.log.termOf(d.First - 1)
	if known && part[0].Term < prevTerm {
		return refuse("entry %d has term %d, below its predecessor's %d", d.First, part[0].Term, prevTerm)
	}
	if known && d.First > head && entries[d.First-1-head].Term != prevTerm {
		return refuse("entry %d has term %d there and %d here", d.First-1, entries[d.First-1-head].Term, prevTerm)
	}
	a := d.After
	if a.Known && a.Index == d.Last+1 && part[len(part)-1].Term > a.Term {
		return refuse("entry %d has term %d, above the %d of entry %d here", last, part[len(part)-1].Term, a.Term, a.Index)
	}
	if d.NeedsWholeRun {
		return 0, &ProofError{Damage: d.Damage, Unproven: true, Reason: "the log starts within the corruption, so all its entries must be proven at once"}
	}
	// Then: is one of the proofs there?
	if d.Pinned {
		e := &part[0]
		if e.Term != d.header.term || len(e.Data) != int(d.header.length) || crc(e.Data) != d.header.payloadCRC {
			return refuse("the entry does not match the frame header on this node")
		}
		return 1, r.writePayload(d, e)
	}
	if matched < last {
		// An entry that neither matches nor is committed may be another leader's, and could replace an acknowledged one.
		n := 0
		for n < len(part) && part[n].Index <= max(matched, committed) {
			n++
		}
		part = part[:n]
		if n == 0 {
			return 0, &ProofError{Damage: d.Damage, Unproven: true, Reason: "nothing proves that they equal the corrupt entries"}
		}
	}
	needsHeader := d.seg != nil && d.seg.headless && d.First == d.seg.first
	if needsHeader && !known {
		// The segment's new header would have a valid checksum and a guessed term.
		return refuse("the corruption before it must be repaired first")
	}
	if err := r.writeFrames(d, part, prevTerm); err != nil {
		return 0, err
	}
	return uint64(len(part)), nil
}

// dropTail is Log.DropDamagedTail.
func (r *repairer) dropTail(from uint64) error {
	l := r.log
	l.writing.Lock()
	defer l.unlockWriting()
	if err := l.check(); err != nil {
		return err
	}
	if c := max(l.committed.Load(), l.start.Index); from <= c {
		// Whatever the peers have said, this log knows that the cut would lose a committed entry (L12).
		return &CommittedError{From: from, Committed: c}
	}
	l.mu.RLock()
	runs := l.corruption.runs
	last, quarantined := l.last.index, l.corruption.quarantined
	l.mu.RUnlock()
	isCorruptionStart := slices.ContainsFunc(runs, func(d *corruption) bool { return d.First == from })
	switch {
	case !isCorruptionStart && !quarantined:
		return errNotCorrupted
	case !isCorruptionStart && from > last:
		return nil
	}
	term, known := l.termOf(from - 1)
	if !known {
		return &DamagedError{Damage: Damage{First: from - 1, Last: from - 1, Path: l.disk.dir, Reason: "the entry before the cut is corrupt"}}
	}
	n := segmentsUpTo(l.segments, from) - 1
	end := durableEnd{index: from - 1, term: term, cut: 1}
	switch {
	case n < 0: // the entries are in no file
	case l.segments[n].first == from, from == l.start.Index+1: // the frames below the start are not needed, and may be corrupt
		end.id = l.segments[n].id
		end.byteOffset = segmentHeaderBytes
	default:
		s := l.segments[n]
		p, h, err := s.find(from - 1)
		if err != nil {
			return err
		}
		end.id = s.id
		end.byteOffset = p.byteOffset + h.bytes()
	}
	if err := l.cutAt(n, from, end); err != nil {
		return err
	}
	if quarantined {
		// With the old durable end, recovery would report the dropped entries as missing.
		r.endAtOpen = end
	}
	return r.endQuarantine()
}

// restoreHeaders writes corrupt segment headers again, where the first frame shows that
// the file's name is correct and the term of the entry before is known.
func (r *repairer) restoreHeaders() error {
	l := r.log
	for i, s := range l.segments {
		if !s.headless {
			continue
		}
		w := newWindow(s, s.length())
		h, ok, err := w.header(s.id, segmentHeaderBytes)
		isMisnamed := ok && h.index != s.first
		if err == nil && !ok && s.prevIndex < l.start.Index {
			// No repair restores the frames below the start, so a later frame has to vouch for the name.
			h, _, ok, err = w.searchAfter(s.id, point{s.first, segmentHeaderBytes}, math.MaxUint64, 0)
		}
		w.free()
		if err != nil {
			return err
		}
		if isMisnamed || !ok && i+1 < len(l.segments) {
			continue // the name or the first frame is wrong as well
		}
		if !ok && max(r.endAtOpen.index, l.committed.Load(), l.options.VerifiedTo) > s.prevIndex {
			// The segment should have entries, and no frame confirms its name.
			continue
		}
		term := uint64(0)
		known := true
		if s.prevIndex >= l.start.Index {
			term, known = l.termOf(s.prevIndex)
		} // otherwise the log starts within s, and the term before s does not matter
		if !known || ok && h.term < term {
			continue
		}
		if err := r.writeHeader(s, term); err != nil {
			return err
		}
		if err := l.disk.syncEntries(s.handle.file, s.path); err != nil {
			return err
		}
		l.logger.Warn("segment header restored", "segment", s.name)
	}
	return nil
}

// restoreHeader rewrites the header of s, which became corrupt while the log was open.
// The caller holds no lock of the log.
func (r *repairer) restoreHeader(s *segment) error {
	l := r.log
	l.writing.Lock()
	defer l.unlockWriting()
	if err := l.check(); err != nil {
		return err
	}
	if !slices.Contains(l.segments, s) {
		return nil
	}
	l.logger.Error("segment header is corrupt; writing it again", "segment", s.name)
	if err := r.writeHeader(s, s.prevTerm); err != nil {
		return err
	}
	return l.disk.syncEntries(s.handle.file, s.path)
}

// restoreStart compares both files of the start record with the record in memory, and rewrites any that differs. The
// caller holds no lock of the log.
func (r *repairer) restoreStart() error {
	l := r.log
	l.writing.Lock()
	defer l.unlockWriting()
	if err := l.check(); err != nil {
		return err
	}
	if l.start == (startRecord{}) {
		return nil // the log has no start record
	}
	for _, name := range []string{startFile, startCopy} {
		record, state, err := l.starts.readFile(name)
		if err != nil {
			return err
		}
		if state == startGood && record == l.start {
			continue
		}
		l.logger.Error("start record is corrupt; writing it again", "file", name)
		if err := l.starts.writeFile(name, l.start); err != nil {
			return err
		}
	}
	return nil
}
