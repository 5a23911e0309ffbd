package commitlog

import (
	"errors"
	"fmt"
	"math"
	"sort"
)

// find appends batches to dst: the batch that contains the offset off, and the following ones as long as the total
// size is at most maxBytes. It returns an *OutOfRangeError if off is not readable.
func (x *offsetIndex) find(off uint64, maxBytes int, dst []batch) ([]batch, error) {
	return x.findAbove(false, off, maxBytes, dst)
}

// findAbove is find, which with fromStart also finds the offsets between the log's start and the lowest one.
func (x *offsetIndex) findAbove(fromStart bool, off uint64, maxBytes int, dst []batch) ([]batch, error) {
	x.mu.RLock()
	if x.closed {
		x.mu.RUnlock()
		return dst, ErrClosed // the files are not listed any more
	}
	lowest := x.lowest
	if fromStart {
		v := x.snapshot()
		lowest = max(x.start.Offset, v.first())
	}
	if off < lowest || off >= x.next {
		err := &OutOfRangeError{Offset: off, Lowest: lowest, Next: x.next}
		x.mu.RUnlock()
		return dst, err
	}
	if len(x.recent) > 0 && off >= x.recent[0].FirstOffset {
		defer x.mu.RUnlock()
		n := sort.Search(len(x.recent), func(i int) bool { return x.recent[i].FirstOffset > off })
		for i := n - 1; i < len(x.recent); i++ {
			b := &x.recent[i]
			maxBytes -= int(b.Size())
			if maxBytes < 0 && len(dst) > 0 {
				break
			}
			dst = append(dst, *b)
		}
		return dst, nil
	}
	n := sort.Search(len(x.sealed), func(i int) bool { return x.sealed[i].first > off })
	f := x.sealed[n-1]
	if !f.handle.acquire() {
		panic(fmt.Sprintf("commitlog: listed offset file %s is closed", f.name))
	}
	x.mu.RUnlock()
	defer f.handle.drop()
	i, err := f.search(func(b *batch) bool { return b.FirstOffset > off })
	if err != nil {
		return dst, x.noteIfCorrupted(f, err)
	}
	for i = max(i-1, 0); i < f.count; i++ {
		b, err := f.at(i)
		if err == nil && (off < b.FirstOffset || off >= b.next()) { // a misdirected write, see atChecked
			err = &CorruptError{Path: f.path, Place: f.byteOffset(i), Reason: "offset record is misplaced"}
		}
		if err != nil && len(dst) > 0 {
			break // the next call returns the error
		}
		if err != nil {
			return dst, x.noteIfCorrupted(f, err)
		}
		maxBytes -= int(b.Size())
		if maxBytes < 0 && len(dst) > 0 {
			break
		}
		dst = append(dst, b)
		off = b.next()
	}
	return dst, nil
}

// findTime returns the lowest readable offset whose batch has a timestamp at or
// after unixNano, or x.next if there is none. Where the index cannot be read, it returns
// an offset that may be lower, and the error.
func (x *offsetIndex) findTime(unixNano int64) (uint64, error) {
	// Timestamps may go back, so a binary search needs the highest one so far.
	isAtOrAfter := func(b *batch) bool { return b.newest >= unixNano }
	x.mu.RLock()
	lowest := x.lowest
	i := sort.Search(len(x.sealed), func(i int) bool { return x.sealed[i].newest >= unixNano })
	if i == len(x.sealed) {
		defer x.mu.RUnlock()
		return max(firstOffset(x.recent, isAtOrAfter, x.next), lowest), nil
	}
	f := x.sealed[i]
	x.mu.RUnlock()
	off, ok, err := x.findIn(f, isAtOrAfter)
	if !ok {
		off = f.first
	}
	return max(off, lowest), err
}

// findEntry returns the lowest readable offset whose batch is in the entry at index or in a later entry, or x.next if
// there is none. If the offset index is corrupt, the result may be too low.
func (x *offsetIndex) findEntry(index uint64) uint64 {
	matches := func(b *batch) bool { return b.Index >= index }
	x.mu.RLock()
	sealed, lowest := x.sealed, x.lowest
	recent, next := x.recent, x.next
	x.mu.RUnlock()
	if len(recent) == 0 || matches(&recent[0]) {
		// n is the first file that begins with such a batch. The one before it may
		// have some at its end.
		n := sort.Search(len(sealed), func(i int) bool { return x.canBeginWith(sealed[i], matches) })
		if n > 0 {
			if off, ok, _ := x.findIn(sealed[n-1], matches); ok {
				return max(off, lowest)
			}
		}
		if n < len(sealed) {
			return max(sealed[n].first, lowest)
		}
	}
	return max(firstOffset(recent, matches, next), lowest)
}

// canBeginWith reports whether the first batch of a sealed file matches or cannot be read. A search thus errs towards
// lower offsets, so corruption never makes retention delete more (L17). canBeginWith records the corruption. The caller holds
// no lock.
func (x *offsetIndex) canBeginWith(f *offsetFile, matches func(*batch) bool) bool {
	if !f.handle.acquire() {
		return true
	}
	defer f.handle.drop()
	b, err := f.atChecked(0)
	return x.noteIfCorrupted(f, err) != nil || matches(&b)
}

// findIn returns the first offset of the first batch in a sealed file that matches. ok is false if there
// is none. If the file cannot be read, it returns the file's first offset with the error, and notes the corruption.
// The caller holds no lock.
func (x *offsetIndex) findIn(f *offsetFile, matches func(*batch) bool) (off uint64, ok bool, _ error) {
	if !f.handle.acquire() {
		return f.first, true, errReplaced
	}
	defer f.handle.drop()
	var b batch
	n, err := f.search(matches)
	if err == nil {
		b, err = f.atChecked(n)
	}
	if err == nil && (b.FirstOffset < f.first || b.FirstOffset > f.next) {
		err = &CorruptError{Path: f.path, Place: f.byteOffset(n), Reason: "offset record belongs to another file"}
	}
	if x.noteIfCorrupted(f, err) != nil {
		return f.first, true, err
	}
	return b.FirstOffset, n < f.count, nil
}

// errReplaced says that a file has left the index during a search.
var errReplaced = errors.New("the offset file was replaced or removed")

// firstOffset returns the first offset of the first batch that matches, or fallback if none does.
func firstOffset(batches []batch, matches func(*batch) bool, fallback uint64) uint64 {
	n := sort.Search(len(batches), func(i int) bool { return matches(&batches[i]) })
	if n == len(batches) {
		return fallback
	}
	return batches[n].FirstOffset
}

// maxScanFiles limits how many files of the index one call of findExpired reads batch
// by batch.
const maxScanFiles = 16

// findExpired is Log.Expired.
func (x *offsetIndex) findExpired(cutoff, future int64, prev Expiry) (Expiry, error) {
	below, _ := x.findTime(cutoff) // too low after an error (L17)
	expiry := Expiry{Below: max(prev.Below, below)}
	expiry.Scanned = max(prev.Scanned, expiry.Below)
	var found []batch
	// The first round reads only one batch, because that one is usually not expired.
	for files, bytes := 0, 1; files < maxScanFiles; files, bytes = files+1, math.MaxInt {
		var err error
		found, err = x.find(expiry.Scanned, bytes, found[:0])
		var outOfRange *OutOfRangeError
		switch {
		case errors.As(err, &outOfRange):
			return expiry, nil // the scan has reached the end, or the start has moved
		case err != nil:
			return expiry, err
		}
		for i := range found {
			b := &found[i]
			switch {
			case b.Timestamp > future:
				// A timestamp from a wrong clock must not stop retention until that time comes.
			case b.Timestamp >= cutoff:
				return expiry, nil
			default:
				expiry.Below = b.next()
			}
			expiry.Scanned = b.next()
		}
	}
	return expiry, nil
}
