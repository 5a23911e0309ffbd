package commitlog

import (
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/vfs"
)

// maxKeptBuffer is how large the encode buffer may stay between calls.
const maxKeptBuffer = 8 << 20

// Append stores the entries, which must follow the last one, in one write and one sync
// (L1), and returns when they are durable. If they cross the end of a segment, it first
// syncs that segment. The log keeps the entries' data, not the slice.
//
// *GapError, *TermError, *TooLargeError, *DamagedError and *NoSpaceError change nothing.
// After any other error the log has failed, and any prefix of the entries may be there
// when it is opened again.
func (l *Log) Append(entries []Entry) error {
	if err := l.append(entries); err != nil {
		return l.disk.report(err)
	}
	// Fail may have been called while the disk was still writing. Append must not report success after that.
	return l.disk.failure()
}

func (l *Log) append(entries []Entry) error {
	l.writing.Lock()
	defer l.unlockWriting()
	if err := l.check(); err != nil {
		return err
	}
	if len(entries) == 0 {
		return nil
	}
	// Recovery has not finished in a quarantined log, so its end may be unknown (L12).
	if err := l.repairs.checkQuarantine(); err != nil {
		return err
	}
	prev := l.last
	if err := checkAppendable(prev, entries); err != nil {
		return err
	}
	// A full disk is fatal once a frame is written, so all space is allocated first.
	mustRoll, err := l.mustRoll()
	if err == nil {
		err = l.reserve(entries, mustRoll)
	}
	if err != nil {
		return err
	}
	begin := time.Now()
	end, err := l.write(prev, entries, mustRoll)
	if err != nil {
		return err
	}
	// Fail may have been called while the sync hung. A failed log must write nothing more (L4).
	if err := l.disk.failure(); err != nil {
		return err
	}
	// The durable end follows the sync. If it were ahead, Open would take a torn write for corruption (L10).
	if err := l.durable.write(end); err != nil {
		return err
	}
	if err := l.disk.failure(); err != nil {
		return err
	}
	// Readers see the entries only now, because whatever Last reports must survive a crash (L2).
	l.mu.Lock()
	for i := range entries {
		l.cache.push(&entries[i], l.byteOffsets[i])
	}
	l.last = tail{end.index, end.term}
	l.mu.Unlock()
	l.metrics.append.Observe(time.Since(begin).Seconds())
	l.metrics.entries.Add(float64(len(entries)))
	if cap(l.buf) > maxKeptBuffer {
		l.buf = nil
	}
	return l.prepareNext()
}

// checkAppendable returns an error unless the entries may follow prev.
func checkAppendable(prev tail, entries []Entry) error {
	for i := range entries {
		e := &entries[i]
		switch {
		case e.Index != prev.index+1:
			return &GapError{Want: prev.index + 1, Got: e.Index}
		case e.Term < prev.term:
			return &TermError{Index: e.Index, Term: e.Term, Previous: prev.term}
		case len(e.Data) > MaxEntryBytes:
			return &TooLargeError{Index: e.Index, Bytes: uint64(len(e.Data))}
		}
		prev = tail{e.Index, e.Term}
	}
	return nil
}

// reserve preallocates every segment that the entries need, so that a full disk shows
// before anything is written.
func (l *Log) reserve(entries []Entry, mustRoll bool) error {
	var byteOffset, size int64
	if l.active != nil && !mustRoll {
		byteOffset, size = l.active.end, l.active.size
	}
	need := 0
	for i := range entries {
		n := frameBytes(len(entries[i].Data))
		if byteOffset+n > size {
			size = max(l.options.SegmentBytes, segmentHeaderBytes+n)
			if err := l.spares.allocate(need, size); err != nil {
				return err
			}
			need++
			byteOffset = segmentHeaderBytes
		}
		byteOffset += n
	}
	return nil
}

// prepareNext preallocates the next segment when the active one is half full. It ignores
// a full disk: Stats shows that, and the Append that needs the segment returns it.
func (l *Log) prepareNext() error {
	ready := l.spares.hasNext()
	l.spares.ready.Store(ready)
	if ready || l.active.end < l.active.size/2 {
		return nil
	}
	if l.spares.wasRefused { // check the free space first, since a failed allocation fills the disk for a moment
		if free, err := l.disk.fs.Free(l.disk.dir); err == nil && free < uint64(l.options.SegmentBytes) {
			l.metrics.noSpace.Inc()
			return nil
		}
	}
	var full *NoSpaceError
	err := l.spares.allocate(0, l.options.SegmentBytes)
	if errors.As(err, &full) {
		l.metrics.noSpace.Inc()
		return nil
	}
	l.spares.ready.Store(err == nil)
	return err
}

// write writes the entries after prev, with one write and one sync for each segment that
// they touch, and returns the new durable end.
func (l *Log) write(prev tail, entries []Entry, mustRoll bool) (durableEnd, error) {
	// The commit index in a frame never exceeds the last entry that is already stored.
	commit := min(l.committed.Load(), prev.index)
	l.buf = l.buf[:0]
	l.points = l.points[:0]
	l.byteOffsets = l.byteOffsets[:0]
	var byteOffset int64
	if l.active != nil {
		byteOffset = l.active.end
	}
	for i := range entries {
		e := &entries[i]
		n := frameBytes(len(e.Data))
		fits := l.active != nil && byteOffset+n <= l.active.size
		switch {
		case !fits || i == 0 && mustRoll:
			// Recovery accepts a torn write only in the last segment, so the old one is synced before the next exists.
			if err := l.seal(byteOffset); err != nil {
				return durableEnd{}, err
			}
			if err := l.roll(prev); err != nil {
				return durableEnd{}, err
			}
			byteOffset = segmentHeaderBytes
		case len(l.points) > maxOrdinal:
			// An ordinal that wrapped would look like a later write, and Open would take a torn write for corruption.
			if err := l.flush(byteOffset); err != nil {
				return durableEnd{}, err
			}
		}
		l.buf = appendFrame(l.buf, e, l.active.id, byteOffset, uint16(len(l.points)), commit)
		l.points = append(l.points, point{e.Index, byteOffset})
		l.byteOffsets = append(l.byteOffsets, byteOffset)
		byteOffset += n
		prev = tail{e.Index, e.Term}
	}
	err := l.flush(byteOffset)
	return durableEnd{index: prev.index, term: prev.term, id: l.active.id, byteOffset: byteOffset}, err
}

// flush writes the encoded frames, which reach up to end, and syncs the segment.
func (l *Log) flush(end int64) error {
	zeros := l.zeros.next(l.active, end, int64(len(l.buf)), l.options.ZeroAheadBytes)
	if err := l.writeBuf(end, zeros); err != nil {
		return err
	}
	if err := l.disk.syncEntries(l.active.handle.file, l.active.path); err != nil {
		return err
	}
	l.active.extend(end, l.points)
	l.buf = l.buf[:0]
	l.points = l.points[:0]
	return nil
}

// writeBuf writes the encoded frames, which reach up to end, followed by the given number of zero bytes.
func (l *Log) writeBuf(end, zeros int64) error {
	frames := int64(len(l.buf))
	if frames == 0 {
		return nil
	}
	l.buf = append(l.buf, make([]byte, zeros)...)
	if err := l.disk.write(l.active.handle.file, l.active.path, l.buf, end-frames); err != nil {
		return err
	}
	l.metrics.bytes.Add(float64(frames))
	return nil
}

// seal ends the active segment at end and syncs it. All of it is durable before the next
// segment exists.
func (l *Log) seal(end int64) error {
	s := l.active
	if s == nil {
		return nil
	}
	if err := l.writeBuf(end, 0); err != nil {
		return err
	}
	// Without free bytes at its end, the segment cannot take entries again after an Open.
	if end < s.size {
		if err := s.handle.file.Truncate(end); err != nil {
			return l.disk.fail("truncate", s.path, err)
		}
	}
	if err := l.disk.syncEntries(s.handle.file, s.path); err != nil {
		return err
	}
	s.extend(end, l.points)
	s.setSize(end)
	l.buf = l.buf[:0]
	l.points = l.points[:0]
	return nil
}

// roll turns the first spare into the active segment. Its first entry follows prev.
func (l *Log) roll(prev tail) error {
	sp := l.spares.list[0]
	first := prev.index + 1
	free := l.disk.path(freeName(sp.id))
	name := segmentName(first, sp.id)
	if err := l.disk.write(sp.file, free, encodeSegmentHeader(first, prev.index, prev.term, sp.id), 0); err != nil {
		return err
	}
	// The header is durable before the name. Otherwise a power loss could leave a segment that looks corrupt.
	if err := sp.file.Sync(); err != nil {
		return l.disk.fail("sync", free, err)
	}
	switch err := l.disk.fs.Rename(free, l.disk.path(name)); {
	case vfs.IsFull(err) && prev.index == l.last.index:
		// There is no space for a longer name, and this call has written nothing yet.
		return &NoSpaceError{Err: err}
	case err != nil:
		return l.disk.fail("rename", free, err)
	}
	// Without a durable name, a power loss would take the segment with its acknowledged entries.
	if err := l.disk.syncDir(); err != nil {
		return err
	}
	s := &segment{
		name: name, path: l.disk.path(name), id: sp.id, handle: newHandle(sp.file),
		first: first, prevIndex: prev.index, prevTerm: prev.term,
		size: sp.size, end: segmentHeaderBytes,
	}
	l.spares.take()
	l.active = s
	l.mu.Lock()
	// Readers use the old slice without the lock.
	l.segments = append(slices.Clone(l.segments), s)
	l.mu.Unlock()
	l.metrics.segments.Inc()
	return nil
}
