package commitlog

import (
	"errors"
	"fmt"
	"slices"
	"sort"
)

// errStaleView reports that a file of a view was removed or replaced. The caller takes a new view.
var errStaleView = errors.New("the offset index has changed")

// noSlot stands for a slot that the caller does not know.
const noSlot = -1

// view is the index at one moment, for a goroutine that jumps from record to record without a
// lock. The goroutine calls release at the end.
type view struct {
	sealed       []*offsetFile
	recent       []batch
	start        uint64 // the log's first offset; the index need not have anything below it
	lowest, next uint64

	held      *offsetFile      // the file that was read last; the view holds its handle
	corrupted []fileCorruption // the corruption that lookups found, at most once for each file
}

// fileCorruption says why a sealed file is corrupt.
type fileCorruption struct {
	file   *offsetFile
	reason string
}

// snapshot returns a view of the index; mu is held.
func (x *offsetIndex) snapshot() view {
	return view{sealed: x.sealed, recent: x.recent, start: x.start.Offset, lowest: x.lowest, next: x.next}
}

// view returns a view of the index, or ErrClosed.
func (x *offsetIndex) view() (view, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.closed {
		return view{}, ErrClosed
	}
	return x.snapshot(), nil
}

// withView calls f with a view of the index, and retries with a new view if f returns errStaleView. It records any
// corruption that f found. The caller holds no lock.
func (x *offsetIndex) withView(f func(*view) error) error {
	for {
		v, err := x.view()
		if err != nil {
			return err
		}
		err = f(&v)
		v.release()
		for _, d := range v.corrupted {
			x.noteCorruption(d.file, d.reason)
		}
		if !errors.Is(err, errStaleView) {
			return err
		}
	}
}

// release drops the handle of the file that the view holds.
func (v *view) release() {
	if v.held != nil {
		v.held.handle.drop()
		v.held = nil
	}
}

// first returns the lowest position that the view has a record for.
func (v *view) first() uint64 {
	switch {
	case len(v.sealed) > 0:
		return v.sealed[0].first
	case len(v.recent) > 0:
		return v.recent[0].FirstOffset
	}
	return v.next
}

// fileOf returns the sealed file that covers position, or nil.
func (v *view) fileOf(position uint64) *offsetFile {
	if f := v.held; f != nil && f.first <= position && position < f.next {
		return f
	}
	n := sort.Search(len(v.sealed), func(i int) bool { return v.sealed[i].next > position })
	if n == len(v.sealed) || v.sealed[n].first > position {
		return nil
	}
	return v.sealed[n]
}

// markCorrupted records in the view that the file covering position has a corrupt record in the given slot. It returns
// the *CorruptError for that record.
func (v *view) markCorrupted(position uint64, slot int, reason string) error {
	f := v.fileOf(position)
	if f == nil {
		return &CorruptError{Path: "offset index", Reason: reason}
	}
	err := &CorruptError{Path: f.path, Place: f.byteOffset(slot), Reason: reason}
	if !slices.ContainsFunc(v.corrupted, func(d fileCorruption) bool { return d.file == f }) {
		v.corrupted = append(v.corrupted, fileCorruption{f, err.Error()})
	}
	return err
}

// locate reads into b the verified record that covers position. slot is a hint where to look first; it may be wrong,
// or noSlot.
func (v *view) locate(position uint64, slot int, b *batch) error {
	if len(v.recent) > 0 && v.recent[0].FirstOffset <= position && position < v.next {
		s := newSlotSearch(position, v.recent[0].FirstOffset, v.next, len(v.recent), slot)
		for !s.isAt(&v.recent[s.slot]) { // the loop terminates because v.recent has no gap
			s.narrow(&v.recent[s.slot])
		}
		*b = v.recent[s.slot]
		return nil
	}
	f := v.fileOf(position)
	if f == nil {
		return v.markCorrupted(position, 0, fmt.Sprintf("no record has position %d", position))
	}
	if f != v.held {
		v.release()
		if !f.handle.acquire() {
			return errStaleView
		}
		v.held = f
	}
	for s := newSlotSearch(position, f.first, f.next, f.count, slot); ; {
		switch err := f.read(s.slot, b); {
		case err != nil && isCorrupt(err):
			return v.markCorrupted(position, s.slot, "offset record")
		case err != nil:
			return err
		case s.isAt(b):
			return nil
		case !s.narrow(b):
			return v.markCorrupted(position, s.slot, fmt.Sprintf("no record has position %d", position))
		}
	}
}

// slotSearch searches a run of records for a position. It interpolates, which touches few pages
// of a cold file. Every third step halves the run, which bounds the search if batches differ much in their number of
// records.
type slotSearch struct {
	position    uint64
	low, high   int    // the record is in [low, high)
	first, next uint64 // the positions of these records
	slot        int    // the record to look at
	steps       int
}

// newSlotSearch returns a search in count records with the positions [first, next). It begins at
// slot if there is such a record.
func newSlotSearch(position, first, next uint64, count, slot int) slotSearch {
	s := slotSearch{position: position, high: count, first: first, next: next, slot: slot}
	if slot < 0 || slot >= count {
		s.guess()
	}
	return s
}

func (s *slotSearch) isAt(b *batch) bool { return b.FirstOffset <= s.position && s.position < b.next() }

// narrow shrinks the search range using b, the record at s.slot, and picks the next slot. It reports false if no
// record is left.
func (s *slotSearch) narrow(b *batch) bool {
	if s.position < b.FirstOffset {
		s.high = s.slot
		s.next = b.FirstOffset
	} else {
		s.low = s.slot + 1
		s.first = b.next()
	}
	if s.low >= s.high {
		return false
	}
	s.guess()
	return true
}

func (s *slotSearch) guess() {
	share := 0.5
	s.steps++
	if s.steps%3 != 0 {
		share = (float64(s.position-s.first) + 0.5) / float64(s.next-s.first)
	}
	s.slot = min(s.low+int(share*float64(s.high-s.low)), s.high-1)
}

// batchAt is Log.BatchAt.
func (x *offsetIndex) batchAt(position uint64) (Applied, error) {
	var b batch
	err := x.withView(func(v *view) error {
		if v.first() <= position && position < v.next {
			if err := v.locate(position, noSlot, &b); err != nil || !b.isFiller() {
				return err
			}
		}
		return &OutOfRangeError{Offset: position, Lowest: v.lowest, Next: v.next}
	})
	if err != nil {
		return Applied{}, err
	}
	return b.Applied, nil
}
