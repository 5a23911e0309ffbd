package commitlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/logd-io/logd/pkg/vfs"
)

// This file is the part of the repairer that writes. It writes the original bytes to their original byte offsets, so a crash
// during a repair never adds corruption.

// repairWriteBytes is about how much the repairer writes at once.
const repairWriteBytes = 1 << 20

// writePayload rewrites the payload of the single entry of d, which is pinned.
func (r *repairer) writePayload(d *corruption, e *Entry) error {
	b := make([]byte, d.header.bytes()-frameHeaderBytes)
	copy(b, e.Data)
	if err := r.overwrite(d.seg, b, d.Place+frameHeaderBytes); err != nil {
		return err
	}
	if err := r.log.disk.syncEntries(d.seg.handle.file, d.seg.path); err != nil {
		return err
	}
	r.noteRepaired(d, tail{e.Index, e.Term}, 0)
	return nil
}

// writeFrames writes the given entries, which are the first ones of d, to their old byte offsets. prevTerm is the term of
// the entry before them.
func (r *repairer) writeFrames(d *corruption, part []Entry, prevTerm uint64) error {
	l := r.log
	need := int64(0)
	for i := range part {
		need += frameBytes(len(part[i].Data))
	}
	last := &part[len(part)-1]
	isComplete := last.Index >= d.Last
	s := d.seg
	if s == nil {
		return r.writeSegments(d, part, prevTerm)
	}
	if d.isClipped {
		return r.replaceFirstSegment(d, part, prevTerm)
	}
	isFileComplete := d.endsCleanly && d.end == 0 && !s.headless
	if isFileComplete && s.length()+need > max(l.options.SegmentBytes, need+segmentHeaderBytes) {
		return r.writeSegments(d, part, prevTerm)
	}
	end := d.Place + need
	if d.end != 0 {
		// There is space for exactly the frames that were there.
		left := int64(d.Last-min(d.Last, last.Index)) * frameHeaderBytes
		fits := end+left <= d.end
		if isComplete {
			fits = end == d.end
		}
		if !fits {
			// Longer frames would overwrite the next intact one, and shorter ones would leave a gap.
			return &ProofError{Damage: d.Damage, Reason: fmt.Sprintf("they need %d bytes, but the corrupt range has %d", need, d.end-d.Place)}
		}
	}
	if d.First == s.first {
		// An open log does not notice corruption of the header. If that is another segment's now, the next Open would
		// rename the file, and might drop it.
		if term, isKnown := s.termBefore(); isKnown {
			prevTerm = term
		}
		if err := r.writeHeader(s, prevTerm); err != nil {
			return err
		}
	}
	commit := min(l.committed.Load(), d.First-1)
	buf := []byte(nil)
	byteOffset := d.Place
	for i := range part {
		buf = appendFrame(buf, &part[i], s.id, byteOffset+int64(len(buf)), 0, commit)
		if len(buf) >= repairWriteBytes || i+1 == len(part) {
			if err := r.overwrite(s, buf, byteOffset); err != nil {
				return err
			}
			byteOffset += int64(len(buf))
			buf = buf[:0]
		}
	}
	s.growTo(end)
	endsSealedSegment := isComplete && d.end == 0 && l.segments[len(l.segments)-1] != s
	if endsSealedSegment && s.length() > end {
		if err := s.handle.file.Truncate(end); err != nil {
			return l.disk.fail("truncate", s.path, err)
		}
		s.setSize(end)
	}
	// The entries count as corrupt until they are durable, because the node may then vouch for them again.
	if err := l.disk.syncEntries(s.handle.file, s.path); err != nil {
		return err
	}
	r.noteRepaired(d, tail{last.Index, last.Term}, end)
	return nil
}

// overwrite writes b at byteOffset in s. A full disk is not fatal here, because a partial write only touches a range that
// is corrupt already.
func (r *repairer) overwrite(s *segment, b []byte, byteOffset int64) error {
	n, err := s.handle.file.WriteAt(b, byteOffset)
	if vfs.IsFull(err) {
		return &NoSpaceError{Err: err}
	}
	if err != nil || n < len(b) {
		return r.log.disk.fail("write", s.path, shortWriteError(err))
	}
	r.log.metrics.bytes.Add(float64(n))
	return nil
}

// writeHeader writes the header of s and does not sync it.
func (r *repairer) writeHeader(s *segment, prevTerm uint64) error {
	if err := r.log.disk.write(s.handle.file, s.path, encodeSegmentHeader(s.first, s.prevIndex, prevTerm, s.id), 0); err != nil {
		return err
	}
	s.setTermBefore(prevTerm)
	s.growTo(segmentHeaderBytes)
	return nil
}

// noteRepaired removes the entries of d up to last.index from the corruptionList. If d has more entries, byteOffset is where
// the next one's frame begins.
func (r *repairer) noteRepaired(d *corruption, last tail, byteOffset int64) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	var kept []*corruption
	for _, o := range l.corruption.runs {
		switch {
		case o.First != d.First && (o.Last < d.First || o.First > last.index):
			kept = append(kept, o)
		case o.Last > last.index || o.Open:
			c := *o
			c.First = last.index + 1
			c.Place = byteOffset
			c.Last = max(o.Last, last.index)
			c.Before = Anchor{Index: last.index, Term: last.term, Known: true}
			c.endsCleanly = d.endsCleanly && d.seg != nil
			c.isClipped = false
			c.NeedsWholeRun = false
			kept = append(kept, &c)
		}
	}
	if last.index >= l.last.index {
		l.last = last
	}
	l.corruption.set(kept)
	// A survey that began before the repair would otherwise list the entries as corrupt again.
	l.generation++
}

// writeSegments writes the given entries into new segments that take the place of
// missing ones.
func (r *repairer) writeSegments(d *corruption, part []Entry, prevTerm uint64) error {
	l := r.log
	at := 0              // where the next segment belongs in the list
	var low, high uint64 // its id is between these
	if d.seg != nil {
		at = slices.Index(l.segments, d.seg) + 1
		low = d.seg.id
	} else if l.start.floor > 0 {
		low = l.start.floor - 1
	}
	if at < len(l.segments) {
		high = l.segments[at].id
	} else if r.endAtOpen.id > low {
		// Stay below the segment id in the durable end. A higher id would make recovery treat the durable end as
		// outdated.
		high = r.endAtOpen.id
	}
	prev := tail{d.First - 1, prevTerm}
	for len(part) > 0 {
		// Open refuses a log whose segment ids do not rise with their entries.
		id, err := r.idBetween(low, high)
		if err != nil {
			return err
		}
		n := 0
		byteOffset := int64(segmentHeaderBytes)
		buf := encodeSegmentHeader(prev.index+1, prev.index, prev.term, id)
		for n < len(part) {
			need := frameBytes(len(part[n].Data))
			if n > 0 && byteOffset+need > l.options.SegmentBytes {
				break
			}
			buf = appendFrame(buf, &part[n], id, byteOffset, 0, min(l.committed.Load(), prev.index))
			byteOffset += need
			n++
		}
		s, err := r.createSegment(prev, id, buf)
		if err != nil {
			return err
		}
		l.mu.Lock()
		l.segments = slices.Insert(slices.Clone(l.segments), at, s)
		l.mu.Unlock()
		l.metrics.segments.Inc()
		rest := *d
		rest.seg = s
		low = id
		at++
		prev = tail{part[n-1].Index, part[n-1].Term}
		r.noteRepaired(&rest, prev, byteOffset)
		if d.Open || prev.index < d.Last {
			// A run that begins after d belongs to the next segment. If it moved too, two segments would get its entries.
			r.moveCorruption(prev.index+1, s, byteOffset)
		}
		d = &rest
		d.First = prev.index + 1
		part = part[n:]
	}
	return nil
}

// moveCorruption records that the corrupt run that starts at the given index begins at byteOffset, the end of the new segment
// s.
func (r *repairer) moveCorruption(first uint64, s *segment, byteOffset int64) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	runs := slices.Clone(l.corruption.runs)
	for i, o := range runs {
		if o.First == first {
			c := *o
			c.seg = s
			c.endsCleanly = true
			c.Path = s.path
			c.Place = byteOffset
			c.end = 0
			runs[i] = &c
		}
	}
	l.corruption.set(runs)
}

// idBetween returns a segment id strictly between low and high. If high is 0, it returns an id above all used ones.
func (r *repairer) idBetween(low, high uint64) (uint64, error) {
	if high == 0 {
		return r.log.spares.nextID(), nil
	}
	if high-low < 2 {
		return 0, &CorruptError{Path: r.log.disk.dir, Reason: fmt.Sprintf("no free segment id between %x and %x", low, high)}
	}
	step := uint64(1 << 32)
	if free := high - low - 1; free <= step {
		// Few ids are free, so take a small step that leaves ids for thousands of further segments. This happens after
		// finishReset, which sets the start record's floor just below the first segment id that it knows.
		step = max(free/1024, 1)
	}
	return low + 1 + rand.Uint64N(step), nil
}

// createSegment durably creates a segment whose first entry follows prev. b is the file's complete contents: header
// and frames.
func (r *repairer) createSegment(prev tail, id uint64, b []byte) (*segment, error) {
	disk := r.log.disk
	free := freeName(id)
	name := segmentName(prev.index+1, id)
	// Open removes a file with this name, so a crash leaves no partial segment.
	f, err := disk.fs.Create(disk.path(free))
	if err != nil {
		return nil, disk.failUnlessFull("create", disk.path(free), err)
	}
	n, err := f.WriteAt(b, 0)
	if err == nil && n < len(b) {
		err = shortWriteError(nil)
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		err = disk.failUnlessFull("write", disk.path(free), err)
		return nil, errors.Join(err, f.Close(), disk.fs.Remove(disk.path(free)))
	}
	if err := disk.rename(free, name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if err := disk.syncDir(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r.log.metrics.bytes.Add(float64(len(b)))
	return &segment{
		name: name, path: disk.path(name), id: id, handle: newHandle(f),
		first: prev.index + 1, prevIndex: prev.index, prevTerm: prev.term,
		size: int64(len(b)), end: int64(len(b)),
	}, nil
}
