package commitlog

import (
	"errors"
	"slices"
)

// TruncateSuffix durably drops the entry at the given index and all later ones. If one of them is known to be
// committed, it drops none and returns a *CommittedError. If the index is above Last, it does nothing.
//
// The truncated segment takes no more entries. The next entry begins a new segment, with a new id, so that nothing
// that was cut can ever verify again. TruncateSuffix preallocates that segment first: a
// *NoSpaceError changes nothing, and after a success there is space for the next entries.
func (l *Log) TruncateSuffix(from uint64) error { return l.disk.report(l.truncateSuffix(from)) }

func (l *Log) truncateSuffix(from uint64) error {
	l.writing.Lock()
	defer l.unlockWriting()
	if err := l.check(); err != nil {
		return err
	}
	if from > l.last.index {
		return nil
	}
	if c := l.committed.Load(); from <= c {
		// A correct leader never asks for this, and obeying would lose acknowledged records (L6).
		return &CommittedError{From: from, Committed: c}
	}
	if err := l.repairs.checkQuarantine(); err != nil {
		return err
	}
	if err := l.spares.allocate(0, l.options.SegmentBytes); err != nil {
		return err
	}
	n := segmentsUpTo(l.segments, from) - 1
	end, err := l.endBefore(l.segments[n], from)
	if err != nil {
		return err
	}
	end.cut = 1 // a crash inside the cut may leave any part of the removed entries
	return l.cutAt(n, from, end)
}

// endBefore returns the durable end of the log after a truncation that drops cutIndex, an entry in s, and all later
// entries. The frame before cutIndex may be both corrupt and expired, and no repair restores an expired frame.
// endBefore then takes index and term from the start record, and the byte offset from the frame of cutIndex. The caller
// holds l.writing.
func (l *Log) endBefore(s *segment, cutIndex uint64) (durableEnd, error) {
	end, err := s.endBefore(cutIndex)
	if !isCorrupt(err) || cutIndex != l.start.Index+1 {
		return end, err
	}
	p, _, err := s.find(cutIndex)
	return durableEnd{index: l.start.Index, term: l.start.Term, id: s.id, byteOffset: p.byteOffset}, err
}

// cutAt drops the entries at or above cutIndex. end is the new durable end, and lies in l.segments[n]. n is -1 if no
// segment begins at or below cutIndex. The caller holds l.writing.
func (l *Log) cutAt(n int, cutIndex uint64, end durableEnd) error {
	// If the files shrank first, a crash would leave a log that ends below its durable end, which Open refuses (L10).
	if err := l.durable.lower(end); err != nil {
		return err
	}
	var s *segment
	keep := n + 1
	if n >= 0 {
		s = l.segments[n]
		if cutIndex == s.first {
			keep = n
		}
	}
	dropped := l.segments[keep:]
	l.mu.Lock()
	l.cache.truncate(cutIndex)
	l.last = tail{end.index, end.term}
	l.corruption.forget(l.start.Start, cutIndex)
	l.segments = slices.Clone(l.segments[:keep])
	if keep > n && s != nil {
		// Cut the segment in the same step that shortens l.segments. A reader that begins after it
		// reads no further than the file will reach. One that began before looks again.
		s.cut(cutIndex, end.byteOffset)
	}
	// A reader of the removed frames would otherwise report them as corrupt.
	l.generation++
	l.mu.Unlock()
	// The next entry begins a segment with a new id, in which no frame from before the cut can verify (L5).
	l.active = nil

	// Remove the newest segment first, and make each removal durable before the next. A crash in between then leaves a
	// shorter log, never one with a hole.
	for i, d := range slices.Backward(dropped) {
		err := l.discard(d)
		if err == nil {
			err = l.disk.syncDir()
		}
		if err != nil {
			releaseSegments(dropped[:i])
			return err
		}
	}
	if keep == n || s == nil {
		return nil
	}
	if err := s.handle.file.Truncate(end.byteOffset); err != nil {
		return l.disk.fail("truncate", s.path, err)
	}
	if err := l.disk.syncEntries(s.handle.file, s.path); err != nil {
		return err
	}
	return l.disk.syncDir()
}

// discard removes the file of a segment that has left the log.
func (l *Log) discard(s *segment) error {
	if err := l.disk.discard(s.name, s.handle); err != nil {
		return err
	}
	l.metrics.segments.Dec()
	return nil
}

// releaseSegments drops the handles of segments that Close will not find in the log's lists, for example because a
// failure interrupted their removal.
func releaseSegments(segments []*segment) {
	for _, s := range segments {
		s.handle.drop()
	}
}

// discardAll durably removes files that have left the log. It releases all their handles even if a removal
// fails.
func (l *Log) discardAll(segments []*segment, files []*offsetFile) error {
	for i, s := range segments {
		if err := l.discard(s); err != nil {
			releaseSegments(segments[i+1:])
			releaseFiles(files)
			return err
		}
	}
	if err := l.offsets.discard(files); err != nil {
		return err
	}
	return l.disk.syncDir()
}

// Reset empties the log, durably: the next entry is s.Index+1 and the next offset s.Offset. The caller has
// installed a checkpoint from elsewhere. The new start record invalidates the old files before any of them is
// removed. A *NoSpaceError means that there was no space for the record, and changes nothing but the
// preallocated segments.
func (l *Log) Reset(s Start) error { return l.disk.report(l.changeStart(l.reset, s)) }

// reset runs in changeStart.
func (l *Log) reset(s Start) error {
	r, err := l.invalidateFiles(s)
	if err != nil {
		return err
	}
	l.active = nil
	// Entries and offsets change under one lock, so no reader finds an offset whose entry is gone.
	l.mu.Lock()
	segments := l.segments
	files := l.offsets.reset(r)
	l.start = r
	l.last = tail{s.Index, s.Term}
	l.segments = nil
	l.cache = cache{limit: l.options.CacheBytes}
	l.repairs.reset()
	l.generation++
	l.mu.Unlock()
	l.SetCommitted(s.Index)
	return l.discardAll(segments, files)
}

// invalidateFiles durably writes a start record that invalidates all present files, and returns it. A *NoSpaceError
// changes nothing but the preallocated segments.
func (l *Log) invalidateFiles(s Start) (startRecord, error) {
	savedEnd := l.durable.buf
	// Clear the durable end first: until the start record is durable, a crash may leave either the old or the new log.
	if err := l.durable.lower(durableEnd{}); err != nil {
		return startRecord{}, err
	}
	// The ids of the spares will be below the floor.
	if err := l.spares.discard(); err != nil {
		return startRecord{}, err
	}
	r := startRecord{Start: s, floor: l.spares.nextFloor()}
	err := l.starts.write(r)
	var full *NoSpaceError
	if errors.As(err, &full) {
		// The old log stays. Without its durable end, Open could not notice the loss of its last segments.
		if err := l.durable.restore(savedEnd); err != nil {
			return startRecord{}, err
		}
	}
	return r, err
}
