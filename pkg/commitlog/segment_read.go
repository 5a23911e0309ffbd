package commitlog

import (
	"errors"
	"fmt"
	"io"
)

// entry reads the entry at index from a segment that has it, or had it until a
// truncation.
func (s *segment) entry(index uint64) (Entry, error) {
	p, h, err := s.find(index)
	if err != nil {
		return Entry{}, err
	}
	b := make([]byte, h.bytes())
	if err := readFull(s.handle.file, b, p.byteOffset); errors.Is(err, io.EOF) {
		return Entry{}, s.corruptError(p, "the file is too short")
	} else if err != nil {
		return Entry{}, fmt.Errorf("read %s at %d: %w", s.path, p.byteOffset, err)
	}
	return s.decodeEntry(b, p)
}

// decodeEntry returns the entry in b, which begins with the whole frame expected at p.
func (s *segment) decodeEntry(b []byte, p point) (Entry, error) {
	h, ok := decodeHeader(b, s.id, p.byteOffset)
	switch {
	case !ok:
		return Entry{}, s.corruptError(p, "frame header checksum mismatch")
	case h.index != p.index:
		return Entry{}, s.corruptError(p, fmt.Sprintf("found the frame of entry %d instead", h.index))
	case !h.hasValidPayload(b):
		return Entry{}, s.corruptError(p, "payload checksum mismatch")
	}
	return h.entry(b), nil
}

func (s *segment) corruptError(p point, reason string) error {
	return &CorruptError{Path: s.path, Place: p.byteOffset, Index: p.index, Reason: reason}
}

// find returns the byte offset of the entry at index and its frame header, which verifies. It
// scans from the nearest byte offset it knows, and remembers byte offsets on the way.
func (s *segment) find(index uint64) (point, frameHeader, error) {
	p, end := s.nearest(index)
	if end == 0 {
		end = s.length()
	}
	w := newWindow(s, end)
	defer w.free()
	var passed []point
	lastPoint := p.byteOffset
	for {
		h, ok, err := w.header(s.id, p.byteOffset)
		if err != nil {
			return p, h, err
		}
		if !ok || h.index != p.index {
			// This frame is corrupt. Skip it, unless it is the requested frame.
			corrupted := p
			h, p.byteOffset, ok, err = w.search(s.id, p.byteOffset+frameAlign)
			if err != nil {
				return p, h, err
			}
			if !ok || h.index > index || h.index <= corrupted.index {
				corrupted.index = index
				return corrupted, h, s.corruptError(corrupted, "frame header checksum mismatch")
			}
			p.index = h.index
		}
		if p.index == index {
			s.remember(passed, point{index + 1, p.byteOffset + h.bytes()})
			return p, h, nil
		}
		p = point{p.index + 1, p.byteOffset + h.bytes()}
		if p.byteOffset >= lastPoint+pointSpacing {
			passed = append(passed, p)
			lastPoint = p.byteOffset
		}
	}
}

// endBefore returns the durable end of a log that ends just before the given index. s must contain that entry.
func (s *segment) endBefore(from uint64) (durableEnd, error) {
	d := durableEnd{index: s.prevIndex, term: s.prevTerm, id: s.id, byteOffset: segmentHeaderBytes}
	if from == s.first {
		return d, nil
	}
	p, h, err := s.find(from - 1)
	if err != nil {
		return d, err
	}
	return durableEnd{index: h.index, term: h.term, id: s.id, byteOffset: p.byteOffset + h.bytes()}, nil
}
