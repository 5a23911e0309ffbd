package commitlog

import "fmt"

// Entry returns the entry at index, from the cache or, verified, from its segment. It
// returns an unwrapped ErrNotFound outside [First, Last], and a *CorruptError if the entry is
// corrupt. It never waits for a writer.
func (l *Log) Entry(index uint64) (Entry, error) {
	if err := l.check(); err != nil {
		return Entry{}, err
	}
	for {
		l.mu.RLock()
		if index <= l.start.Index || index > l.last.index || l.closed {
			l.mu.RUnlock()
			return Entry{}, ErrNotFound
		}
		if cached, ok := l.cache.get(index); ok {
			e := cached.entry
			l.mu.RUnlock()
			return e, nil
		}
		if d := l.corruption.at(index); d != nil {
			l.mu.RUnlock()
			return Entry{}, d.corruptError(index)
		}
		// The handle is acquired under the lock, or retention could close the file before the read (L8).
		s := l.acquireSegment(index)
		generation := l.generation
		l.mu.RUnlock()
		e, err := s.entry(index)
		s.handle.drop()
		if err == nil {
			return e, nil
		}
		if !l.hasChanged(generation) {
			return e, l.scrubber.examine(index, err)
		}
		// The entry was truncated, expired or repaired during the read: look again.
	}
}

// Cached returns the entry at index if the tail cache has it.
func (l *Log) Cached(index uint64) (Entry, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if index <= l.start.Index || l.closed {
		return Entry{}, false
	}
	cached, ok := l.cache.get(index)
	if !ok {
		return Entry{}, false
	}
	return cached.entry, true
}

// acquireSegment returns the segment that contains the entry at index, and acquires its handle, which the caller drops.
// The entry must be in the log, and the caller holds mu.
func (l *Log) acquireSegment(index uint64) *segment {
	s := l.segments[segmentsUpTo(l.segments, index)-1]
	if !s.handle.acquire() {
		panic(fmt.Sprintf("commitlog: listed segment %s is closed", s.name))
	}
	return s
}

// hasChanged reports whether entries were removed or repaired since l.generation had the given value. If so, the result
// of a read in between is invalid.
func (l *Log) hasChanged(generation uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.generation != generation
}

// termOf returns the term of the entry at index. known is false if corruption makes the term unreadable.
func (l *Log) termOf(index uint64) (term uint64, known bool) {
	l.mu.RLock()
	if index == l.start.Index {
		defer l.mu.RUnlock()
		return l.start.Term, true
	}
	if d := l.corruption.at(index); d != nil {
		defer l.mu.RUnlock()
		return d.Term, d.Pinned
	}
	if len(l.segments) == 0 || l.segments[0].first > index {
		l.mu.RUnlock()
		return 0, false
	}
	s := l.acquireSegment(index)
	l.mu.RUnlock()
	defer s.handle.drop()
	_, h, err := s.find(index)
	return h.term, err == nil
}

// byteOffsetOf returns the byte offset of the entry's frame in its segment, for the offset index.
func (l *Log) byteOffsetOf(index uint64) (int64, error) {
	for {
		l.mu.RLock()
		if index <= l.start.Index || index > l.last.index || l.closed {
			l.mu.RUnlock()
			return 0, ErrNotFound
		}
		if cached, ok := l.cache.get(index); ok {
			byteOffset := cached.byteOffset
			l.mu.RUnlock()
			return byteOffset, nil
		}
		if d := l.corruption.at(index); d != nil && !d.Pinned {
			l.mu.RUnlock()
			return 0, d.corruptError(index)
		}
		s := l.acquireSegment(index)
		generation := l.generation
		l.mu.RUnlock()
		p, _, err := s.find(index)
		s.handle.drop()
		if err == nil || !l.hasChanged(generation) {
			return p.byteOffset, err
		}
	}
}

// misplacementReason checks that b.byteOffset points to the frame of b's entry. If it does not, misplacementReason returns
// the reason. It returns "" if b.byteOffset is correct, or if the frame itself is corrupt.
func (l *Log) misplacementReason(b *batch) string {
	l.mu.RLock()
	if b.Index <= l.start.Index || l.closed {
		l.mu.RUnlock()
		return "" // below the start: the record is removed with its file
	}
	if b.Index > l.last.index {
		l.mu.RUnlock()
		return fmt.Sprintf("there is no entry %d", b.Index)
	}
	if l.corruption.at(b.Index) != nil || l.segments[0].first > b.Index {
		l.mu.RUnlock()
		return ""
	}
	s := l.acquireSegment(b.Index)
	l.mu.RUnlock()
	defer s.handle.drop()
	var raw [frameHeaderBytes]byte
	if b.byteOffset < segmentHeaderBytes || readFull(s.handle.file, raw[:], b.byteOffset) != nil {
		return "it leads outside its segment"
	}
	h, ok := decodeHeader(raw[:], s.id, b.byteOffset)
	switch {
	case !ok:
		if _, _, err := s.find(b.Index); err != nil {
			return "" // the frame is corrupt, not the index
		}
		return "it leads to no frame"
	case h.index != b.Index:
		return fmt.Sprintf("it leads to entry %d, not %d", h.index, b.Index)
	case uint64(b.Pos)+uint64(b.Len) > uint64(h.length):
		return "it leads past the end of its entry's data"
	}
	return ""
}
