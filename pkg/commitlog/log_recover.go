package commitlog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/pkg/vfs"
)

// maxParallelOpens is how many segments Open opens at the same time.
const maxParallelOpens = 16

// recover restores the entries: all that Append acknowledged, and a prefix of the entries that it was writing
// when the process ended.
func (l *Log) recover() error {
	var err error
	l.start, err = l.starts.read()
	if err != nil {
		return err
	}
	// After a kill, the name of the start record may not be durable yet. It must be durable before the files
	// that the record invalidates are removed.
	if err := l.disk.syncDir(); err != nil {
		return err
	}
	d, hasEnd, err := l.durable.open()
	if err != nil {
		return err
	}
	names, err := l.listSegments()
	if err != nil {
		return err
	}
	if l.durable.isNew && len(names) > 0 {
		l.logger.Warn("the log has segments but no durable end; if it is an incomplete copy, its newest records are missing", "dir", l.disk.dir)
	}
	// These ids may have no file any more. A new segment below the floor would be removed by the next Open, and one below
	// the durable end's id could not show that the durable end is outdated.
	l.spares.noteID(l.start.floor)
	l.spares.noteID(d.id)
	if r := l.options.Reset; r != nil && l.start.Index < r.Index {
		l.start, err = l.finishReset(*r, names, d)
		if err != nil {
			return err
		}
		hasEnd = hasEnd && d.id >= l.start.floor
	}
	// The commit index is set before the tail is recovered, which might otherwise cut a committed entry (L6).
	l.SetCommitted(max(l.options.KnownCommit, l.options.VerifiedTo, l.start.Index))
	l.last = tail{l.start.Index, l.start.Term}
	if err := l.openSegments(names); err != nil {
		return err
	}
	// If a later segment follows an entry below the durable end, the log was shortened after
	// the durable end was written.
	for _, s := range l.segments {
		if hasEnd && s.id > d.id && s.prevIndex < d.index {
			hasEnd = false
		}
	}
	if !hasEnd || d.index < l.start.Index {
		d = durableEnd{}
	}
	return l.recoverOrQuarantine(d)
}

// recoverOrQuarantine recovers the segments using the durable end d, which is zero if none is known. If
// corruption prevents that and Options.AllowDamage is set, it quarantines the log instead.
func (l *Log) recoverOrQuarantine(d durableEnd) error {
	l.repairs.endAtOpen = d
	if err := l.repairs.restoreHeaders(); err != nil {
		return err
	}
	err := l.recoverSegments(d)
	if err == nil {
		l.repairs.noteMissingHead()
	}
	if l.options.AllowDamage && isCorrupt(err) {
		return l.repairs.quarantine(d, err)
	}
	return err
}

// listSegments returns the names of the segment files. It removes temporary files and preallocated segments; the log
// later preallocates new ones, with new ids.
func (l *Log) listSegments() (segments []string, err error) {
	if l.options.AllowDamage {
		if err := renameSegments(l.disk); err != nil {
			return nil, err
		}
	}
	names, err := l.disk.fs.List(l.disk.dir)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", l.disk.dir, err)
	}
	for _, name := range names {
		switch {
		case strings.HasSuffix(name, vfs.TempSuffix), strings.HasSuffix(name, freeSuffix):
			if err := l.disk.remove(name); err != nil {
				return nil, err
			}
		case strings.HasSuffix(name, segmentSuffix):
			_, id, ok := parseSegmentName(name)
			if !ok && l.options.AllowDamage {
				l.logger.Warn("ignoring a file that is not a segment", "file", name)
				continue // if the file was a segment, its entries count as missing
			}
			if !ok {
				return nil, &CorruptError{Path: l.disk.path(name), Reason: "not a segment's name"}
			}
			l.spares.noteID(id)
			segments = append(segments, name)
		}
	}
	return segments, nil
}

// openSegments opens the segments that have entries above the start, and removes the others,
// which an interrupted Reset or SetStart left.
func (l *Log) openSegments(names []string) error {
	isInvalidated := func(name string) bool {
		_, id, _ := parseSegmentName(name)
		return id < l.start.floor
	}
	for _, name := range names {
		if isInvalidated(name) {
			if err := l.disk.remove(name); err != nil {
				return err
			}
		}
	}
	if err := l.openFiles(slices.DeleteFunc(names, isInvalidated)); err != nil {
		return err
	}
	slices.SortFunc(l.segments, func(a, b *segment) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.id, b.id))
	})
	for len(l.segments) > 1 && l.segments[0].isBelow(l.start.Index, l.segments[1]) {
		s := l.segments[0]
		l.segments = l.segments[1:]
		if err := l.discard(s); err != nil {
			return err
		}
	}
	for i, s := range l.segments {
		switch {
		case i > 0 && s.first == l.segments[i-1].first:
			return s.corruptError(point{s.first, 0}, "two segments begin at this entry")
		case i > 0 && s.id < l.segments[i-1].id:
			return s.corruptError(point{s.first, 0}, "older than the segment before it")
		}
	}
	l.metrics.segments.Set(float64(len(l.segments)))
	return nil
}

// isBelow reports whether the following segment proves that s has no entry above the index start. It is false if both
// segments begin at start+1: one of them then belongs to another log, and the files do not show which.
func (s *segment) isBelow(start uint64, next *segment) bool {
	return next.prevIndex <= start && s.first <= start
}

// openFiles opens the segments in parallel, because a cold disk is slow for each header and a long log has many.
func (l *Log) openFiles(names []string) error {
	opened := make([]*segment, len(names))
	var g errgroup.Group
	g.SetLimit(maxParallelOpens)
	for i, name := range names {
		g.Go(func() (err error) {
			first, id, _ := parseSegmentName(name)
			opened[i], err = openSegment(l.disk.fs, l.disk.dir, name, first, id, l.options.AllowDamage)
			return err
		})
	}
	err := g.Wait()
	for _, s := range opened {
		if s != nil {
			l.segments = append(l.segments, s)
		}
	}
	return err
}

// recoverSegments verifies the segments that have entries above the newest checkpoint (L7),
// and recovers the end of the last one.
func (l *Log) recoverSegments(d durableEnd) error {
	verifiedTo := l.verifiedTo()
	if s := l.segmentAfterGap(); s != nil && (s.prevIndex > verifiedTo || !l.options.AllowDamage) {
		return s.corruptError(point{s.first, 0}, fmt.Sprintf("entries from %d on are missing before it", l.start.Index+1))
	}
	for i, s := range l.segments {
		if i+1 == len(l.segments) {
			return l.recoverTail(s, d)
		}
		next := l.segments[i+1]
		if next.prevIndex <= verifiedTo {
			continue // the segment ends at or below verifiedTo
		}
		v, err := l.walk(s, next.prevIndex, d)
		if err != nil {
			return err
		}
		if v.corruption != "" {
			// A segment is synced before the next one exists, so this is no torn write, and a cut would lose entries (L3).
			return s.corruptError(v.next, v.corruption+", and a later segment exists")
		}
		if v.last.index != next.prevIndex || v.last.term != next.prevTerm && !next.headless {
			return next.corruptError(point{next.first, 0}, "does not follow the segment before it")
		}
		// A repair may have been killed between its write and its sync.
		if err := l.disk.syncEntries(s.handle.file, s.path); err != nil {
			return err
		}
	}
	if err := l.checkReaches(l.start.Index, d); err != nil {
		return err
	}
	l.mu.Lock()
	l.last = tail{l.start.Index, l.start.Term}
	l.mu.Unlock()
	return l.disk.syncDir()
}

// verifiedTo returns the index above which recovery verifies the log: the newest checkpoint or the log's start,
// whichever is higher.
func (l *Log) verifiedTo() uint64 { return max(l.options.VerifiedTo, l.start.Index) }

// segmentAfterGap returns the first segment if entries are missing before it, else nil.
func (l *Log) segmentAfterGap() *segment {
	if len(l.segments) == 0 || l.segments[0].prevIndex <= l.start.Index {
		return nil
	}
	return l.segments[0]
}

// checkReaches returns a *CorruptError if a log that ends at the given index lacks entries that were durable.
func (l *Log) checkReaches(last uint64, d durableEnd) error {
	if known := max(d.index, l.options.VerifiedTo, l.options.KnownCommit); last < known {
		return &CorruptError{Path: l.disk.dir, Index: last + 1,
			Reason: fmt.Sprintf("the log ends at entry %d, but %d was durable", last, known)}
	}
	return nil
}

// walkResult is the result of Log.walk.
type walkResult struct {
	last       tail
	next       point  // where the frame after the last good one is, or would be
	corruption string // why no frame is at next, although the file continues there; "": a clean end
	commit     uint64 // highest in any frame
	rewrite    int64  // byte offset of the first frame that may not be durable yet
}

// walk verifies the frames of s in order, up to the index limit. It checks all headers, and the payloads above the
// newest checkpoint. It skips corruption below the checkpoint; a later read of those entries detects it.
func (l *Log) walk(s *segment, limit uint64, d durableEnd) (walkResult, error) {
	verifiedTo := l.verifiedTo()
	w := newWindow(s, s.size)
	defer w.free()
	v := walkResult{last: tail{s.prevIndex, s.prevTerm}, next: point{s.first, segmentHeaderBytes}, rewrite: segmentHeaderBytes}
	var found []point
	for v.next.index <= limit {
		h, ok, err := w.header(s.id, v.next.byteOffset)
		if err != nil {
			return v, err
		}
		if !ok {
			v.corruption, err = w.tailCorruption(v.next.byteOffset)
			if err != nil {
				return v, err
			}
			if v.corruption == "" || v.next.index > verifiedTo {
				break
			}
			at, byteOffset, more, err := w.search(s.id, v.next.byteOffset+frameAlign)
			if err != nil {
				return v, err
			}
			// Skipping is safe only if the checkpoint covers all skipped entries. Raft replays the later ones.
			if !more || at.index <= v.next.index || at.index > verifiedTo+1 {
				break
			}
			v.corruption = ""
			v.next = point{at.index, byteOffset}
			h = at
		}
		if h.index != v.next.index || h.term < v.last.term {
			return v, s.corruptError(v.next, fmt.Sprintf("entry %d of term %d follows entry %d of term %d", h.index, h.term, v.last.index, v.last.term))
		}
		v.commit = max(v.commit, h.commit)
		if h.index > verifiedTo {
			b, err := w.at(v.next.byteOffset, h.bytes())
			if err != nil {
				return v, err
			}
			if !h.hasValidPayload(b) {
				v.corruption = "payload checksum mismatch"
				break
			}
		}
		if len(found) == 0 || v.next.byteOffset >= found[len(found)-1].byteOffset+pointSpacing {
			found = append(found, v.next)
		}
		v.last = tail{h.index, h.term}
		v.next = point{h.index + 1, v.next.byteOffset + h.bytes()}
		if h.index <= verifiedTo {
			v.rewrite = v.next.byteOffset
		}
	}
	if d.id == s.id {
		v.rewrite = min(max(v.rewrite, d.byteOffset), v.next.byteOffset)
	}
	s.extend(v.next.byteOffset, found)
	return v, nil
}

// recoverTail recovers the last segment. It cuts a torn write, rewrites the frames that may not be
// durable, and syncs. Only then does the log report those entries.
func (l *Log) recoverTail(s *segment, d durableEnd) error {
	v, err := l.walk(s, ^uint64(0), d)
	if err != nil {
		return err
	}
	endsBelowStart := v.last.index < l.start.Index
	if endsBelowStart && d.index == l.start.Index {
		// Corruption up to the start loses nothing, and the durable end shows that it hides no later entry.
		v.next.index = l.start.Index + 1
	}
	if v.corruption != "" {
		if err := l.checkTornWrite(s, v, d); err != nil {
			return err
		}
	}
	if endsBelowStart {
		return l.removeLeftover(s, d)
	}
	// Check this before any write: if the durable end were lowered first, the next Open would not notice the missing
	// entries.
	if err := l.checkReaches(v.last.index, d); err != nil {
		return err
	}
	l.SetCommitted(min(v.commit, v.last.index))
	l.mu.Lock()
	l.last = v.last
	l.mu.Unlock()
	end := durableEnd{index: v.last.index, term: v.last.term, id: s.id, byteOffset: v.next.byteOffset}
	switch {
	case v.next.byteOffset == segmentHeaderBytes:
		// No entry is left in the segment. Remove it even if it is intact: it may be too short for the next
		// entry, and then a second segment would begin with that entry.
		if err := l.lowerBeforeCut(s, d); err != nil {
			return err
		}
		l.mu.Lock()
		l.segments = slices.Clone(l.segments[:len(l.segments)-1])
		l.mu.Unlock()
		if err := l.discard(s); err != nil {
			return err
		}
		if err := l.disk.syncDir(); err != nil {
			return err
		}
		return l.durable.write(end)
	case v.corruption == "":
		l.active = s
	default:
		// l.active stays nil. New frames in this segment could make stale ones behind them verify again (L5).
		if err := l.lowerBeforeCut(s, d); err != nil {
			return err
		}
		l.logger.Warn("cutting a torn tail", "segment", s.name, "place", v.next.byteOffset, "last", v.last.index)
		if err := s.handle.file.Truncate(v.next.byteOffset); err != nil {
			return l.disk.fail("truncate", s.path, err)
		}
		s.cut(v.next.index, v.next.byteOffset)
	}
	// A sync alone would skip pages that a failed sync has marked clean, and Last would report volatile entries.
	if err := l.rewrite(s, v.rewrite, v.next.byteOffset); err != nil {
		return err
	}
	if err := l.disk.syncEntries(s.handle.file, s.path); err != nil {
		return err
	}
	if err := l.disk.syncDir(); err != nil {
		return err
	}
	// This clears the durable end's cut flag, so that entries appended to this segment are valid. The flag may be set
	// on disk even if it is clear in d: an earlier Open may have been killed between this write and its sync.
	return l.durable.lower(end)
}

// removeLeftover removes the only segment, which ends below the start. Its last frames are corrupt or cut, or several
// segments were being removed, and a power loss has brought back this one alone.
func (l *Log) removeLeftover(s *segment, d durableEnd) error {
	if err := l.checkReaches(l.start.Index, d); err != nil {
		return err
	}
	l.mu.Lock()
	l.segments = nil
	l.last = tail{l.start.Index, l.start.Term}
	l.mu.Unlock()
	if err := l.discard(s); err != nil {
		return err
	}
	return l.disk.syncDir()
}

// lowerBeforeCut makes the durable end d durable before s is cut. If d is not in s, it lowers
// the durable end to the segments before s.
func (l *Log) lowerBeforeCut(s *segment, d durableEnd) error {
	if d.id != s.id {
		d = durableEnd{index: s.prevIndex, term: s.prevTerm, id: s.id, byteOffset: segmentHeaderBytes}
	}
	return l.durable.lower(d)
}

// checkTornWrite returns nil if corruption at v.next in the last segment is a torn write: one that a crash interrupted
// before it was acknowledged. It returns a *CorruptError otherwise.
//
// Corruption is a torn write only if it lies above the durable end and above every known commit index, and no frame of a
// later write follows it. Such a frame would prove that the corrupt write was synced, because a write begins only
// after the previous one is synced. An intact frame of the same write proves nothing, since a disk may keep any subset
// of the sectors of an unsynced write.
func (l *Log) checkTornWrite(s *segment, v walkResult, d durableEnd) error {
	index := v.next.index
	switch {
	case d.index >= index:
		return s.corruptError(v.next, v.corruption+" below the durable end")
	case l.committed.Load() >= index:
		return s.corruptError(v.next, v.corruption+" in a committed entry")
	case v.commit >= index:
		return s.corruptError(v.next, v.corruption+" in an entry that an earlier frame says is committed")
	case d.cut != 0 && d.id == s.id && d.byteOffset <= v.next.byteOffset:
		return nil // a crash interrupted a truncation, which zeroes the rest of its block first
	}
	w := newWindow(s, s.size)
	defer w.free()
	for byteOffset := v.next.byteOffset; ; {
		h, at, ok, err := w.search(s.id, byteOffset)
		switch {
		case err != nil:
			return err
		case !ok:
			return nil
		case h.index-min(uint64(h.ordinal), h.index) > index:
			return s.corruptError(v.next, fmt.Sprintf("%s, and entry %d was written after it", v.corruption, h.index))
		case h.commit >= index:
			return s.corruptError(v.next, fmt.Sprintf("%s in an entry that a later frame says is committed", v.corruption))
		}
		byteOffset = at + frameAlign
	}
}

// rewrite writes the bytes of s between two byte offsets again. After a kill they may be in the page
// cache alone, and even marked clean by a failed sync.
func (l *Log) rewrite(s *segment, from, to int64) error {
	w := newWindow(s, to)
	defer w.free()
	for from < to {
		b, err := w.at(from, windowBytes)
		if err != nil {
			return err
		}
		if err := l.disk.write(s.handle.file, s.path, b, from); err != nil {
			return err
		}
		from += int64(len(b))
	}
	return nil
}
