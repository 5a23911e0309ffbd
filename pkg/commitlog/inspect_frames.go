package commitlog

import (
	"fmt"
)

// Frames reads every byte of the segments that Open would open, in order, except for segments that end before the
// given entry index. It passes every frame whose header verifies to the callback, and stops if the callback returns an
// error. It reports corruption and continues after it.
func (n *Inspection) Frames(from uint64, each func(*Frame) error) error {
	// The log must begin after this entry. Its first segment may reach further back.
	prev := tail{n.Start.Index, n.Start.Term}
	known := false
	for i, s := range n.segments {
		if s == nil || n.Segments[i].State == SegmentBelow {
			continue
		}
		if n.Segments[i].State == SegmentSealed && n.Segments[i].Last < from {
			continue
		}
		switch {
		case !known && from > n.Start.Index+1:
		case !known && s.prevIndex > n.Start.Index:
			n.report(FindMissing, s.name, 0, n.Start.Index+1, fmt.Sprintf("entries %d to %d are missing before it", n.Start.Index+1, s.prevIndex))
		case known && s.prevIndex != prev.index:
			n.report(FindMissing, s.name, 0, min(prev.index+1, s.first), fmt.Sprintf("it follows entry %d, but the segment before it ends with %d", s.prevIndex, prev.index))
		case known && s.prevTerm != prev.term && s.prevTerm != 0:
			n.report(FindSegment, s.name, 32, s.first, fmt.Sprintf("it follows term %d, but the segment before it ends in %d", s.prevTerm, prev.term))
		case known && s.id < n.Segments[i-1].ID:
			n.report(FindSegment, s.name, 40, s.first, "older than the segment before it")
		}
		var err error
		prev, err = n.walk(s, n.Segments[i].State == SegmentActive, each)
		if err != nil {
			return err
		}
		known = true
		if n.Segments[i].State == SegmentActive {
			n.Segments[i].Last = prev.index
		}
	}
	if d := n.End; d != nil && d.Index > prev.index && n.isCurrent(d) {
		n.report(FindMissing, durableFile, 0, prev.index+1, fmt.Sprintf("the log ends at entry %d, but %d was durable", prev.index, d.Index))
	}
	return nil
}

// isCurrent reports whether the durable end is still valid: it lies above the log's start, and no later segment shows
// that the log was shortened after the durable end was written.
func (n *Inspection) isCurrent(d *DurableEnd) bool {
	for _, s := range n.segments {
		if s != nil && s.id > d.Segment && s.prevIndex < d.Index {
			return false
		}
	}
	return d.Index > n.Start.Index
}

// walk reads a whole segment and returns its last entry.
func (n *Inspection) walk(s *segment, active bool, each func(*Frame) error) (tail, error) {
	size := s.size
	if n.End != nil && n.End.Cut && n.End.Segment == s.id {
		size = min(size, n.End.Place) // a truncation that a crash may have interrupted
	}
	w := newWindow(s, size)
	defer w.free()
	prev := tail{s.prevIndex, s.prevTerm}
	for byteOffset := int64(segmentHeaderBytes); byteOffset < size; {
		h, ok, err := w.header(s.id, byteOffset)
		if err != nil {
			return prev, err
		}
		if !ok {
			clean, err := w.isZero(byteOffset)
			if err != nil {
				return prev, err
			}
			if clean && active {
				break
			}
			at, next, more, err := w.search(s.id, byteOffset+frameAlign)
			// Skip frames that cannot belong there: there must be space for the entries before.
			for more && err == nil {
				isPlausible := at.index > prev.index && at.index-prev.index-1 <= uint64(next-byteOffset)/frameHeaderBytes
				if isPlausible && next+at.bytes() <= size {
					break
				}
				at, next, more, err = w.search(s.id, next+frameAlign)
			}
			switch {
			case err != nil:
				return prev, err
			case !more:
				n.report(FindHeader, s.name, byteOffset, prev.index+1, "no frame verifies from here to the end of the segment, and it is not empty")
				return prev, nil
			}
			first := prev.index + 1
			if at.index > n.Start.Index+1 {
				first = max(first, n.Start.Index+1) // an index up to the start would say that no needed entry is affected
			}
			n.report(FindHeader, s.name, byteOffset, first, fmt.Sprintf("frame header checksum mismatch; the next good frame is entry %d at %d", at.index, next))
			h, byteOffset = at, next
			prev.index = h.index - 1
		}
		if h.index != prev.index+1 {
			n.report(FindHeader, s.name, byteOffset, h.index, fmt.Sprintf("entry %d follows entry %d", h.index, prev.index))
		}
		if h.term < prev.term {
			n.report(FindHeader, s.name, byteOffset, h.index, fmt.Sprintf("term %d follows term %d", h.term, prev.term))
		}
		b, err := w.at(byteOffset, h.bytes())
		if err != nil {
			return prev, err
		}
		intact := h.hasValidPayload(b)
		if !intact {
			n.report(FindPayload, s.name, byteOffset, h.index, "payload checksum mismatch")
		}
		err = each(&Frame{
			Entry: h.entry(b), Segment: s.name, Place: byteOffset, Ordinal: h.ordinal,
			Commit: h.commit, PayloadCRC: h.payloadCRC, Damaged: !intact,
		})
		if err != nil {
			return prev, err
		}
		prev = tail{h.index, h.term}
		byteOffset += h.bytes()
	}
	return prev, nil
}
