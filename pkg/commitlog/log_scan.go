package commitlog

import "errors"

// This file serves a caller that copies the log's records elsewhere. Its reads reach down to Start, also below Lowest.

// Batches appends the published batch that contains the offset off to an empty slice, and some of the following ones while
// their decoded records fit in maxBytes. It reads only the offset index.
func (l *Log) Batches(dst []Applied, off uint64, maxBytes int) ([]Applied, error) {
	list := batchPool.Get().(*[]batch)
	defer batchPool.Put(list)
	found, err := l.offsets.findAbove(true, off, min(maxBytes, maxReadBytes), (*list)[:0])
	for i := range found {
		dst = append(dst, found[i].Applied)
	}
	*list = found[:0]
	return dst, err
}

// ReadEntries is like ReadInto, but the Records of each batch are all the data of its entry.
func (l *Log) ReadEntries(off uint64, maxBytes int, alloc func(n int) []byte) ([]RecordBatch, error) {
	return l.readInto(asEntries, off, maxBytes, alloc)
}

// OffsetOfEntry returns the lowest readable offset in the entry at index or a later one, or Visible. Where the offset
// index is corrupt, the result may be too low.
func (l *Log) OffsetOfEntry(index uint64) uint64 { return l.offsets.findEntry(index) }

// SegmentStarts returns the index of the first entry in each segment of the log. The first may lie below Start.
func (l *Log) SegmentStarts() []uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	starts := make([]uint64, len(l.segments))
	for i, s := range l.segments {
		starts[i] = s.first
	}
	return starts
}

// EndSegment makes Append begin a new segment instead of extending the one that has the entry at index, so that
// the file can be removed. Append does that only when there is space for the new segment.
func (l *Log) EndSegment(index uint64) { l.endSegmentAt.Store(index) }

// mustRoll reports whether Append begins with a new segment because of EndSegment. The caller holds l.writing.
func (l *Log) mustRoll() (bool, error) {
	// An empty segment stays active, or two segments would begin at the same entry.
	if l.active == nil || l.active.first > min(l.endSegmentAt.Load(), l.last.index) {
		return false, nil
	}
	if free, err := l.disk.fs.Free(l.disk.dir); !l.spares.hasNext() && err == nil && free < uint64(l.options.SegmentBytes) {
		return false, nil // a failed allocation would fill the disk for a moment
	}
	err := l.spares.allocate(0, l.options.SegmentBytes)
	if _, isFull := errors.AsType[*NoSpaceError](err); isFull {
		return false, nil
	}
	return err == nil, err
}
