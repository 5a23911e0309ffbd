package commitlog

import (
	"cmp"
	"fmt"
	"slices"
)

// finishReset writes and returns the start record for a Reset to s that the stored start record does not reflect.
// Usually a crash has interrupted that Reset. But if the log has entries that continue from s, the Reset had finished,
// and another program has since removed the record or copied an older one over it. Those entries may be acknowledged,
// so the new record keeps them. d is the durable end, zero if none is known.
func (l *Log) finishReset(s Start, names []string, d durableEnd) (startRecord, error) {
	var segments []*segment
	defer func() { releaseSegments(segments) }()
	for _, name := range names {
		if first, id, _ := parseSegmentName(name); id >= l.start.floor {
			seg, err := openSegment(l.disk.fs, l.disk.dir, name, first, id, true)
			if err != nil {
				return startRecord{}, err
			}
			segments = append(segments, seg)
		}
	}
	slices.SortFunc(segments, func(a, b *segment) int { return cmp.Compare(a.id, b.id) })
	id, err := firstSegmentAfter(s, segments)
	endsAfterReset := d.id >= l.start.floor && d.index > s.Index && d.term >= s.Term
	if len(segments) == 0 && endsAfterReset {
		id = d.id // the entries after s are lost; keep the durable end valid, so that recovery reports the loss
	}
	switch {
	case err != nil:
		return startRecord{}, err
	case id == 0:
		return l.invalidateFiles(s)
	}
	l.logger.Warn("the start record is missing or older than the segments, and is written again", "index", s.Index)
	r := startRecord{Start: s, floor: floorOf(uint32(id >> 32))}
	return r, l.starts.write(r)
}

// firstSegmentAfter returns the id of the first segment that was made after the Reset to s, or 0 if all are older.
// It returns a *CorruptError if the files are ambiguous. The segments must be sorted by id.
//
// The terms show whether a segment belongs to the old log, from before the Reset, or to the new log. An entry at or
// after s with s's term belongs to the new log: only a log that contains s can have such an entry, and callers do not
// reset a log that contains s. An entry with a lower term belongs to the old log.
//
// A higher term is possible in both logs, since the old log may end with the entries of a deposed leader. Such a
// segment is old if the old segment before it ends in the same term, because the leader of that term lacked s. It
// counts as new if no old segment is left, because Reset removes nothing before its start record is durable.
//
// So if corruption has destroyed the earlier old segments, the log keeps a deposed leader's entries until a repair or the
// current leader truncates them. These entries cannot make this node win an election: their leader lacked s, so s was
// committed in a later term, and a majority has an entry of that term.
func firstSegmentAfter(s Start, segments []*segment) (uint64, error) {
	var old, unknown *segment // the old log's newest segment; the first later one that may belong to the new log
	for _, seg := range segments {
		if seg.first <= s.Index {
			old = seg
			continue
		}
		switch a := seg.anchorBefore(); {
		case a.Known && a.Term == s.Term:
			return cmp.Or(unknown, seg).id, nil
		case a.Known && (a.Term < s.Term || a.Index == s.Index):
			old, unknown = seg, nil
		case unknown != nil:
		case old == nil || !a.Known:
			unknown = seg
		default:
			v, err := old.survey(seg.prevIndex, old.length(), nil)
			if err != nil {
				return 0, err
			}
			if v.last.term == a.Term {
				old = seg
			} else {
				unknown = seg
			}
		}
	}
	switch {
	case unknown == nil:
		return 0, nil
	case old == nil:
		return unknown.id, nil
	}
	// A guess could either drop acknowledged entries, or join two different logs.
	return 0, unknown.corruptError(point{unknown.first, 0},
		fmt.Sprintf("no start record tells whether this segment is older or newer than the checkpoint that was installed at entry %d", s.Index))
}
