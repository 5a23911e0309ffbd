package commitlog

import (
	"math"
	"slices"
)

// SetStart moves the beginning of the log up to s, which must be an entry in the log. Retention calls it. When it
// returns, the start record is durable, and the segments and offset files entirely below s no longer belong to the
// log. Sweep removes them. SetStart changes nothing if s is at or below the current start, or if it returns a
// *NoSpaceError; DropSpare can then free space.
//
// s may lie above corrupt entries; the log then forgets that corruption. s may also lie beyond the end of the offset
// index, which then continues at s. In that case the caller must have a checkpoint at s, and must not have restored a
// state machine.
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
	// The start is durable before Sweep can remove a file. Otherwise Open would report missing entries.
	if err := l.starts.write(r); err != nil {
		return err
	}
	n := 0
	for n+1 < len(l.segments) && l.segments[n+1].prevIndex <= s.Index {
		n++
	}
	l.mu.Lock()
	l.start = r
	l.cache.evict(s.Index)
	l.expired = slices.Concat(l.expired, l.segments[:n])
	l.segments = slices.Clone(l.segments[n:])
	l.offsets.setStart(r)
	var obsoleteFiles []*offsetFile
	if s.Offset > l.offsets.nextOffset() {
		// The index must not have a gap, and the entries that could fill it have just left the log.
		obsoleteFiles = l.offsets.reset(r)
	}
	l.corruption.forget(s, ^uint64(0))
	isQuarantined := l.corruption.quarantined
	l.generation++
	l.mu.Unlock()
	l.SetCommitted(s.Index)
	if obsoleteFiles != nil {
		if err := l.discardAll(nil, obsoleteFiles); err != nil {
			return err
		}
	}
	if !isQuarantined {
		return nil
	}
	// The new start may have passed all corruption that blocked the log, and then no repair would end the quarantine.
	if l.repairs.endAtOpen.index < s.Index {
		l.repairs.endAtOpen = durableEnd{}
	}
	return l.repairs.endQuarantine()
}

// Sweep removes the oldest segment file below the start of the log, and the offset files that
// go with it. more reports whether others are left. The caller sets the pace: a filesystem
// that frees many large files at once keeps writers waiting. Sweep holds no lock that a writer
// or reader needs, and readers that hold such a file can finish reading. The next Open removes any files that are left
// when the process ends.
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

// DropSpare removes the preallocated segments. A caller uses it on a full disk, to free space for a small write, such
// as that of SetStart, that frees more space than these segments take.
func (l *Log) DropSpare() error { return l.disk.report(l.dropSpare()) }

func (l *Log) dropSpare() error {
	l.writing.Lock()
	defer l.unlockWriting()
	if err := l.check(); err != nil {
		return err
	}
	if err := l.spares.discard(); err != nil {
		return err
	}
	return l.disk.syncDir()
}

// Expiry is the progress of Expired. All offsets lower than Below have expired, and a later call need not look at
// offsets lower than Scanned.
type Expiry struct{ Below, Scanned uint64 }

// Expired returns the offset below which batches are older than cutoff. prev is the result of an earlier call with an
// earlier cutoff. Batches have expired up to the first one whose timestamp is in [cutoff, future]. A timestamp above
// that range comes from a wrong clock and is ignored: such a batch expires as soon as a later batch in the log does.
//
// A call does not take long. It scans individual batches only where timestamps are above that range, and only a
// limited number of them.
func (l *Log) Expired(cutoff, future int64, prev Expiry) (Expiry, error) {
	return l.offsets.findExpired(cutoff, future, prev)
}

// OffsetWithin selects the newest segments that together fit in the given number of bytes on disk, preallocated space
// included. It always selects the newest segment. It returns the lowest readable offset in these segments.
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

// BytesBelow returns how many bytes on disk would become free if off were the lowest offset. That is the size of the
// segments that have no record at or above off, except for the newest segment. It returns 0 if it cannot look off up.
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
