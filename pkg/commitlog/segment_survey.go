package commitlog

import "fmt"

// surveyResult is the result of segment.survey.
type surveyResult struct {
	corruption  []*corruption
	last        tail   // describes the last frame whose header verifies
	next        point  // where the frame after that one is, or would be
	commit      uint64 // highest in any frame
	hasPrevTerm bool   // the term before the first frame is known
	tail        string // why no frame is at next, although the file continues there; "": a clean end
}

// survey verifies every frame of s, header and payload, up to the entry limit and the byte offset end, and
// continues after corruption. Corruption after the last good frame is not in the list, because the file does not show
// which entries it affects. survey calls pace, unless it is nil, with the size of each read beforehand. An
// error of pace ends the survey.
func (s *segment) survey(limit uint64, end int64, pace func(bytes int64) error) (v surveyResult, err error) {
	w := newWindow(s, end)
	defer w.free()
	w.pace = pace
	prevTerm, known := s.termBefore()
	v = surveyResult{last: tail{s.prevIndex, prevTerm}, next: point{s.first, segmentHeaderBytes}, hasPrevTerm: known}
	add := func(d *corruption) {
		d.seg = s
		d.Path = s.path
		d.Place = v.next.byteOffset
		d.Before = Anchor{Index: v.last.index, Term: v.last.term, Known: known}
		v.corruption = append(v.corruption, d)
	}
	for v.next.index <= limit {
		h, ok, err := w.header(s.id, v.next.byteOffset)
		if err != nil {
			return v, err
		}
		if !ok || h.index != v.next.index || h.term < v.last.term {
			if ok {
				v.tail = fmt.Sprintf("frame of entry %d, term %d follows entry %d, term %d", h.index, h.term, v.last.index, v.last.term)
			} else {
				v.tail, err = w.tailCorruption(v.next.byteOffset)
				if err != nil || v.tail == "" {
					return v, err
				}
			}
			h, at, found, err := w.searchAfter(s.id, v.next, limit, v.last.term)
			if err != nil || !found {
				return v, err
			}
			add(&corruption{Damage: Damage{First: v.next.index, Last: h.index - 1, Reason: v.tail,
				After: Anchor{Index: h.index, Term: h.term, Known: true}}, end: at})
			v.tail = ""
			v.last = tail{h.index - 1, 0}
			v.next = point{h.index, at}
			known = false
			continue
		}
		b, err := w.at(v.next.byteOffset, h.bytes())
		if err != nil {
			return v, err
		}
		if !h.hasValidPayload(b) {
			add(&corruption{Damage: Damage{First: h.index, Last: h.index, Pinned: true, Term: h.term, Reason: "payload checksum mismatch",
				After: Anchor{Index: h.index, Term: h.term, Known: true}}, header: h, end: v.next.byteOffset + h.bytes()})
		}
		v.commit = max(v.commit, h.commit)
		v.last = tail{h.index, h.term}
		v.next = point{h.index + 1, v.next.byteOffset + h.bytes()}
		known = true
	}
	return v, nil
}

// surveySealed lists the corruption of a sealed segment. next is the segment that follows it.
func (s *segment) surveySealed(next *segment, pace func(bytes int64) error) ([]*corruption, error) {
	v, err := s.survey(next.prevIndex, s.length(), pace)
	if err != nil {
		return nil, err
	}
	after := next.anchorBefore()
	if v.next.index <= next.prevIndex {
		r := v.remainingCorruption(s, next.prevIndex, after, 0)
		r.endsCleanly = r.endsCleanly && v.next.byteOffset == s.length()
		v.corruption = append(v.corruption, r)
	} else if after.Known && after.Index == next.prevIndex && v.last.term != after.Term {
		return nil, next.corruptError(point{next.first, 0}, "does not follow the segment before it")
	}
	return v.corruption, nil
}

// surveyStored lists the corruption of a segment while the log is in use. next is the segment after s, or nil, and last is
// the log's newest entry. All entries up to that one were stored completely, so corruption cannot be a torn write.
func (s *segment) surveyStored(next *segment, last tail, pace func(bytes int64) error) ([]*corruption, error) {
	if next != nil {
		return s.surveySealed(next, pace)
	}
	v, err := s.survey(last.index, s.frameEnd(), pace)
	if err != nil {
		return nil, err
	}
	if v.next.index <= last.index {
		r := v.remainingCorruption(s, last.index, Anchor{Index: last.index, Term: last.term, Known: last.term != 0}, s.frameEnd())
		r.endsCleanly = false
		v.corruption = append(v.corruption, r)
	}
	return v.corruption, nil
}

// remainingCorruption returns the corrupt run that begins after the survey's last good frame. last is the index of the
// run's final entry, and end is the byte offset where that entry's frame ends (0: unknown).
func (v *surveyResult) remainingCorruption(s *segment, last uint64, after Anchor, end int64) *corruption {
	reason := v.tail
	clean := reason == ""
	if clean {
		reason = "frames are missing"
	}
	known := v.hasPrevTerm || v.last.index != s.prevIndex
	return &corruption{seg: s, end: end, endsCleanly: clean, Damage: Damage{
		First: v.next.index, Last: last, After: after,
		Before: Anchor{Index: v.last.index, Term: v.last.term, Known: known},
		Path:   s.path, Place: v.next.byteOffset, Reason: reason,
	}}
}

// anchorBefore returns the anchor for the entries before s: the entry before its first one or, if the header
// is corrupt, the first one itself.
func (s *segment) anchorBefore() Anchor {
	if term, known := s.termBefore(); known {
		return Anchor{Index: s.prevIndex, Term: term, Known: true}
	}
	w := newWindow(s, s.length())
	defer w.free()
	h, ok, err := w.header(s.id, segmentHeaderBytes)
	if err != nil || !ok || h.index != s.first {
		return Anchor{}
	}
	return Anchor{Index: h.index, Term: h.term, Known: true}
}
