package commitlog

import "cmp"

// finishReset writes and returns the start record of a Reset to s, which the log's own record lacks. Mostly a crash
// has interrupted that Reset. But if segments go on from s, it had finished, and another program has removed
// the record or copied an older one over it. Their entries may be acknowledged, so the new record keeps them.
func (l *Log) finishReset(s Start, names []string) (startRecord, error) {
	id, err := l.firstSegmentAfter(s, names)
	switch {
	case err != nil:
		return startRecord{}, err
	case id == 0:
		return l.outlaw(s)
	}
	l.logger.Warn("the start record is missing or older than the segments, and is written again", "index", s.Index)
	r := startRecord{Start: s, floor: floorOf(uint32(id >> 32))}
	return r, l.starts.write(r)
}

// firstSegmentAfter returns the id of the first segment that goes on from s, or 0 if there is none. The proof is a
// header that names an entry of s's term, at or after s: only a log that has s can have such an entry, and callers
// do not reset such a log. names are sorted.
func (l *Log) firstSegmentAfter(s Start, names []string) (uint64, error) {
	var damaged uint64 // a segment that begins right after s, and whose header proves nothing
	for _, name := range names {
		first, id, _ := parseSegmentName(name)
		if first <= s.Index || id < l.start.floor {
			continue
		}
		seg, err := openSegment(l.disk.fs, l.disk.dir, name, first, id, true)
		if err == nil {
			err = seg.handle.release()
		}
		switch {
		case err != nil:
			return 0, err
		case seg.headless && first == s.Index+1:
			damaged = id
		case !seg.headless && seg.prevTerm == s.Term:
			return min(id, cmp.Or(damaged, id)), nil
		}
	}
	return 0, nil
}
