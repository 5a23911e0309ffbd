package commitlog

import (
	"math"
	"slices"
)

// SetStart moves the beginning of the log up to s, an entry that the log has. Retention calls
// it. When it returns, the start record is durable, and the segments and offset files wholly
// below s are no part of the log any more. Sweep removes them. A start at or below the
// present one changes nothing, and neither does a *NoSpaceError; DropSpare makes room.
//
// s may lie above damaged entries, whose damage is then forgotten, and beyond the end of the offset index, which then
// goes on at s. The caller has restored no state machine in that case, and has a checkpoint at s.
func (l *Log) SetStart(s Start) error { return l.disk.report(l.changeStart(l.setStart, s)) }

// setStart runs in changeStart.
func (l *Log) setStart(s Start) error {
	if s.Index <= l.start.Index {
		return nil
	}
	if s.Index > l.last.index {
		return &GapError{Want: l.last.index, Got: s.Index}
	}
	r := startRecord{Start: s, floor: l.start.floor}
	if err := l.starts.write(r); err != nil {
		return err
	}
	n := 0
	for n+1 < len(l.segments) && l.segments[n+1].prevIndex <= s.Index {
		n++
	}
	l.mu.Lock()
	l.start = r
	l.expired = slices.Concat(l.expired, l.segments[:n])
	l.segments = slices.Clone(l.segments[n:])
	l.offsets.setStart(r)
	var overtaken []*offsetFile
	if s.Offset > l.offsets.nextOffset() {
		overtaken = l.offsets.reset(r)
	}
	l.damage.forget(s.Index, ^uint64(0))
	isQuarantined := l.damage.quarantined
	l.shape++
	l.mu.Unlock()
	l.SetCommitted(s.Index)
	if overtaken != nil {
		if err := l.discardAll(nil, overtaken); err != nil {
			return err
		}
	}
	if !isQuarantined {
		return nil
	}
	if l.repairs.openEnd.index < s.Index {
		l.repairs.openEnd = durableEnd{}
	}
	return l.repairs.endQuarantine()
}

// Sweep removes the oldest segment file below the start of the log, and the offset files that
// go with it. more reports whether others are left. The caller sets the pace: a filesystem
// that frees many large files at once keeps writers waiting. Sweep holds no lock that a writer
// or reader needs, and readers that hold such a file read on. Open removes the files left when
// the process ends.
func (l *Log) Sweep() (more bool, err error) {
	more, err = l.sweep()
	return more, l.disk.report(err)
}

func (l *Log) sweep() (more bool, err error) {
	l.sweeping.Lock()
	defer l.sweeping.Unlock()
	if err := l.check(); err != nil {
		return false, err
	}
	l.mu.Lock()
	segments := l.expired[:min(1, len(l.expired))]
	l.expired = l.expired[len(segments):]
	more = len(l.expired) > 0
	l.mu.Unlock()
	files, moreFiles := l.offsets.takeExpired(l.options.SegmentBytes)
	if len(segments)+len(files) == 0 {
		return false, nil
	}
	return more || moreFiles, l.discardAll(segments, files)
}

// DropSpare removes the preallocated segments. A caller uses it on a full disk, before it
// writes something small that frees more than these take.
func (l *Log) DropSpare() error { return l.disk.report(l.dropSpare()) }

func (l *Log) dropSpare() error {
	l.writing.Lock()
	defer l.finish()
	if err := l.check(); err != nil {
		return err
	}
	if err := l.spares.discard(); err != nil {
		return err
	}
	return l.disk.syncDir()
}

// Expiry is the progress of Expired. Everything below Below is old, and a later call need not look at
// anything below Scanned.
type Expiry struct{ Below, Scanned uint64 }

// Expired returns up to where batches are older than cutoff. was is the result of an earlier call with an
// earlier cutoff. Batches are old up to the first one that is stamped in [cutoff, future]. A stamp beyond
// future comes from a wrong clock and is ignored: such a batch is old as soon as a later batch in the log is
// old.
//
// A call does not take long. It looks at single batches only where there are stamps beyond
// future, and at a limited number of them.
func (l *Log) Expired(cutoff, future int64, was Expiry) (Expiry, error) {
	return l.offsets.findExpired(cutoff, future, was)
}

// OffsetWithin returns the lowest readable offset among the newest segments that take at most
// that many bytes on the disk together, preallocated space included. The newest segment is
// always among them.
func (l *Log) OffsetWithin(bytes int64) uint64 {
	l.mu.RLock()
	segments := l.segments
	l.mu.RUnlock()
	k := len(segments) - 1
	for k > 0 {
		bytes -= segments[k].length()
		if bytes < segments[k-1].length() {
			break
		}
		k--
	}
	if k <= 0 {
		return l.offsets.lowestOffset()
	}
	return l.offsets.findEntry(segments[k].first)
}

// BytesBelow returns how many bytes on the disk would become free if off were the lowest
// offset: those of the segments without a record from off on, except for the newest segment.
// It returns 0 if it cannot tell.
func (l *Log) BytesBelow(off uint64) (bytes int64) {
	l.mu.RLock()
	segments := l.segments
	l.mu.RUnlock()
	kept := uint64(math.MaxUint64) // the entry that off is in
	if off < l.offsets.nextOffset() {
		found, err := l.offsets.find(off, 1, nil)
		if err != nil {
			return 0
		}
		kept = found[0].Index
	}
	for i := 0; i+1 < len(segments) && segments[i+1].first <= kept; i++ {
		bytes += segments[i].length()
	}
	return bytes
}
