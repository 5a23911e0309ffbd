package commitlog

import (
	"errors"
	"slices"
)

// This file is the part of the repairer that decides, when a log is opened and after
// each repair, whether corruption keeps the log from taking entries.

var errNotCorrupted = errors.New("the log is not quarantined")

// quarantine lists the corruption above the newest checkpoint and changes no file. end is
// the durable end, zero if none is known. cause is the error of the recovery that met
// the corruption. quarantine returns cause if there is no corruption that entries can repair.
func (r *repairer) quarantine(end durableEnd, cause error) error {
	l := r.log
	runs, last, err := r.survey(end)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.corruption.set(runs)
	l.last = last
	l.corruption.quarantined = slices.ContainsFunc(runs, r.isBlocking)
	quarantined := l.corruption.quarantined
	l.mu.Unlock()
	r.endAtOpen = end
	if !quarantined {
		return cause
	}
	return nil
}

// survey returns the corruption above the newest checkpoint, and the newest entry that was certainly stored. A torn write
// at the end does not count as corruption.
func (r *repairer) survey(end durableEnd) (runs []*corruption, last tail, err error) {
	l := r.log
	verifiedTo := l.verifiedTo()
	last = tail{l.start.Index, l.start.Term}
	if len(l.segments) == 0 {
		if known := max(end.index, l.options.VerifiedTo, l.committed.Load()); known > last.index {
			d := r.missingSegments(known, end.anchor(known))
			d.Open = !d.After.Known
			runs = append(runs, d)
			last = tail{known, d.After.Term}
		}
	} else if s := l.segmentAfterGap(); s != nil {
		runs = append(runs, r.missingSegments(s.prevIndex, s.anchorBefore()))
	}
	for i, s := range l.segments {
		var next *segment
		if i+1 < len(l.segments) {
			next = l.segments[i+1]
			if next.prevIndex <= verifiedTo {
				continue
			}
		}
		s.forgetEnd()
		var found []*corruption
		if next != nil {
			found, err = s.surveySealed(next, nil)
		} else {
			found, last, err = r.surveyTail(s, end)
		}
		if err != nil {
			return nil, tail{}, err
		}
		runs = append(runs, found...)
	}
	// The start can lie within a segment. Corruption below the start does not matter.
	runs = slices.DeleteFunc(runs, func(d *corruption) bool { return !d.Open && d.Last <= l.start.Index })
	for i, d := range runs {
		runs[i] = d.clippedAt(l.start.Start)
	}
	return runs, last, nil
}

// surveyTail returns the corruption of the last segment, not counting a torn write, and the newest entry that was
// certainly stored.
func (r *repairer) surveyTail(s *segment, end durableEnd) ([]*corruption, tail, error) {
	l := r.log
	v, err := s.survey(^uint64(0), s.length(), nil)
	if err != nil {
		return nil, tail{}, err
	}
	for i, d := range v.corruption {
		err := l.checkTornWrite(s, walkResult{next: point{d.First, d.Place}, corruption: d.Reason, commit: v.commit}, end)
		switch {
		case err == nil:
			return v.corruption[:i], tail{d.Before.Index, d.Before.Term}, nil
		case !isCorrupt(err):
			return nil, tail{}, err
		}
	}
	last := v.last
	l.SetCommitted(min(v.commit, last.index))
	if known := max(end.index, l.options.VerifiedTo, l.committed.Load()); known > last.index {
		// These entries were durable. Without a run for them, the node would go on as if it had never acknowledged them.
		after := end.anchor(known)
		byteOffset := int64(0)
		if after.Known && end.id == s.id {
			byteOffset = end.byteOffset
		}
		d := v.remainingCorruption(s, known, after, byteOffset)
		d.Open = !after.Known
		d.endsCleanly = d.endsCleanly && v.next.byteOffset == s.length()
		v.corruption = append(v.corruption, d)
		last = tail{known, after.Term}
	}
	return v.corruption, last, nil
}

// noteMissingHead lists the entries that are missing before the first segment. All of
// them are below the newest checkpoint, or the log would be quarantined.
func (r *repairer) noteMissingHead() {
	l := r.log
	s := l.segmentAfterGap()
	if s == nil {
		return
	}
	d := r.missingSegments(s.prevIndex, s.anchorBefore())
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.corruption.at(d.First) == nil {
		l.corruption.set(append([]*corruption{d}, l.corruption.runs...))
	}
}

// missingSegments returns the corrupt run for a log that has no segment file for the entries from its start up to the given
// index.
func (r *repairer) missingSegments(last uint64, after Anchor) *corruption {
	start := r.log.start
	return &corruption{endsCleanly: true, Damage: Damage{
		First: start.Index + 1, Last: last, After: after,
		Before: Anchor{Index: start.Index, Term: start.Term, Known: true},
		Path:   r.log.disk.dir, Reason: "the segment is missing",
	}}
}

// anchor returns the entry at index as an Anchor if it is the durable end, and else an unknown one.
func (d durableEnd) anchor(index uint64) Anchor {
	if d.index != index || index == 0 {
		return Anchor{}
	}
	return Anchor{Index: d.index, Term: d.term, Known: true}
}

// isBlocking reports whether d keeps the log in quarantine. It does if it reaches above the newest
// checkpoint, or to the end of the log, since no entry can follow a missing end. Log.writing or Log.mu is
// held.
func (r *repairer) isBlocking(d *corruption) bool {
	l := r.log
	return d.Open || d.Last > l.verifiedTo() || d.Last >= l.last.index
}

// checkQuarantine returns a *DamagedError if corruption keeps the log from taking or dropping
// entries, else nil.
func (r *repairer) checkQuarantine() error {
	l := r.log
	l.mu.RLock()
	defer l.mu.RUnlock()
	if !l.corruption.quarantined {
		return nil
	}
	for _, d := range l.corruption.runs {
		if r.isBlocking(d) {
			return &DamagedError{Damage: d.Damage}
		}
	}
	return &DamagedError{Damage: Damage{Path: l.disk.dir, Reason: "it is being repaired"}}
}

// endQuarantine ends the quarantine if no corruption is left that blocks the log: it
// recovers the log as Open would have done without the corruption.
func (r *repairer) endQuarantine() error {
	l := r.log
	l.mu.RLock()
	blocked := slices.ContainsFunc(l.corruption.runs, r.isBlocking)
	quarantined := l.corruption.quarantined
	l.mu.RUnlock()
	if blocked || !quarantined {
		return r.restoreHeaders()
	}
	if err := l.recoverOrQuarantine(r.endAtOpen); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.corruption.quarantined = slices.ContainsFunc(l.corruption.runs, r.isBlocking)
	if !l.corruption.quarantined {
		r.endAtOpen = durableEnd{}
		l.logger.Info("the log is repaired and accepts entries again", "last", l.last.index)
	}
	return nil
}

// reset forgets all corruption. The log is empty now; Log.writing and Log.mu are held.
func (r *repairer) reset() {
	r.log.corruption.set(nil)
	r.log.corruption.quarantined = false
	r.endAtOpen = durableEnd{}
}
