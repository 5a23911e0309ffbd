package commitlog

import "slices"

// The log may start within a corrupt run. No peer need have the entries up to the start any more, so nothing tells their
// sizes, or where the first entry after them was. This file finds that byte offset from the run's other end.

// clippedAt returns the part of d that lies above the start of the log.
func (d *corruption) clippedAt(start Start) *corruption {
	if d.First > start.Index {
		return d
	}
	c := *d
	c.First = start.Index + 1
	c.Before = Anchor{Index: start.Index, Term: start.Term, Known: true}
	c.isClipped = true
	if d.end != 0 {
		c.NeedsWholeRun = true
		// A survey rejects a frame that leaves too little space for the frames before it.
		c.Place += int64(c.First-d.First) * frameHeaderBytes
	}
	return &c
}

// locateClipped turns a run with NeedsWholeRun into an ordinary one, if a peer's entries show where it begins. Only the
// log's first run can be clipped.
func (r *repairer) locateClipped(entries []Entry, committed uint64) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	runs := slices.Clone(l.corruption.runs)
	if len(runs) == 0 || !runs[0].NeedsWholeRun {
		return
	}
	matched, _ := matchedTo(runs, entries) // after a contradiction, only committed entries are proven
	offset, ok := runs[0].firstFrameOffset(entries, max(matched, committed))
	if !ok {
		return
	}
	located := *runs[0]
	located.Place = offset
	located.isClipped = false
	located.NeedsWholeRun = false
	runs[0] = &located
	l.corruption.set(runs)
}

// firstFrameOffset returns the byte offset for the first entry of a clipped run. It uses the peer's entries up to the index
// proven. ok is false if they are too few.
func (d *corruption) firstFrameOffset(entries []Entry, proven uint64) (offset int64, ok bool) {
	if entries[0].Index > d.First {
		return 0, false
	}
	offset = d.end
	for _, e := range entries {
		if e.Index < d.First || e.Index > proven {
			continue
		}
		offset -= frameBytes(len(e.Data))
		if offset < d.Place || d.After.Known && e.Term > d.After.Term {
			// The run ends with entries that were never committed, and the caller will drop them. This node may have
			// acknowledged the entries before them, which certainly fit from the lowest byte offset on.
			return d.Place, true
		}
		if e.Index == d.Last {
			return offset, true
		}
	}
	return 0, false
}

// replaceFirstSegment repairs a clipped run that reaches the end of its file. That file has nothing that the log needs, so
// the entries go into new segments. If a failure leaves the file, the next Open or SetStart drops it.
func (r *repairer) replaceFirstSegment(d *corruption, part []Entry, prevTerm uint64) error {
	if err := r.writeSegments(d, part, prevTerm); err != nil {
		return err
	}
	l := r.log
	l.mu.Lock()
	l.segments = slices.DeleteFunc(slices.Clone(l.segments), func(s *segment) bool { return s == d.seg })
	l.mu.Unlock()
	return l.discardAll([]*segment{d.seg}, nil)
}
