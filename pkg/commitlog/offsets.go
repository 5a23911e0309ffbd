package commitlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
)

// offsetIndex finds records by offset: it knows which batch has which offsets, and
// in which entry the batch is. The log tells it what the state machine applied
// (publish), asks it where an offset is (find), and names the offset to go back to
// (rewind). The index asks the log only where an entry is, by byteOffsetOf and misplacementReason.
//
// Its files are derived from the entries and never trusted (L9). offsets_format.go shows their layout.
//
// There are two locks. Every call that changes the index holds the publishing lock, even across
// I/O. mu guards what readers see and is never held across I/O. No lock is taken
// under mu, so the log may call the methods that take only mu while it holds a lock
// of its own: retention and Reset change entries and index in one step.
type offsetIndex struct {
	disk         *disk
	logger       hclog.Logger
	metrics      *metrics
	perFile      int                // batches that a full file holds
	onCorruption func(OffsetDamage) // Options.OnOffsetDamage; may be nil

	// The log supplies these two functions. Do not call them with a lock held that readers take.
	//
	// byteOffsetOf returns the byte offset of the entry's frame in its segment.
	byteOffsetOf func(index uint64) (int64, error)
	// misplacementReason returns why the batch is not where its byte offset says. It returns "" if the
	// batch is there, or if the frame there is corrupt itself.
	misplacementReason func(b *batch) string

	publishing sync.Mutex
	current    *offsetFile // gets the next batch; nil: that batch creates it; guarded by publishing
	buf        []byte      // encode buffer of publish, reused; guarded by publishing
	// unwritten counts the batches at the end of x.recent that are not in a file yet because the disk is full; guarded
	// by publishing.
	unwritten int

	mu        sync.RWMutex
	closed    bool
	start     startRecord    // where the log begins; changed with both locks held
	sealed    []*offsetFile  // full files, ascending; replaced, never changed in place
	recent    []batch        // the current file's batches, then the unwritten ones; changed with both locks held
	next      uint64         // offset that the next record gets; changed with both locks held
	lowest    uint64         // lowest readable offset
	expired   []*offsetFile  // below the start, until takeExpired
	corrupted []OffsetDamage // ascending; replaced, never changed in place
	changed   wait.Signal    // fired when next or closed changes, or the disk fails

	applied atomic.Uint64 // see lastApplied
}

// check returns the *FatalError if the disk has failed, ErrClosed if the index is closed, and otherwise nil. Unlike
// Log.check, it uses the index's own lock and closed flag. The index closes after the log.
func (x *offsetIndex) check() error { return x.disk.check(&x.mu, &x.closed) }

// rewind drops the batches at or above the given offset. It returns the entry index of the last remaining batch, or
// the index before the log's first entry if none remains. An *OffsetGapError means that the offset index ends before
// that offset, or that no batch begins there.
func (x *offsetIndex) rewind(next uint64) (applied uint64, err error) {
	x.publishing.Lock()
	defer x.publishing.Unlock()
	if err := x.check(); err != nil {
		return 0, err
	}
	if x.unwritten > 0 {
		// No checkpoint covers these batches, because a checkpoint syncs the index first.
		written := len(x.recent) - x.unwritten
		x.mu.Lock()
		x.next = x.recent[written].FirstOffset
		x.recent = x.recent[:written:written]
		x.mu.Unlock()
		x.unwritten = 0
	}
	if next > x.next || next < x.start.Offset {
		return 0, &OffsetGapError{Want: x.next, Got: next}
	}
	for len(x.sealed) > 0 && (x.current == nil || next <= x.current.first) {
		f := x.current
		if err := x.unseal(); err != nil {
			return 0, err
		}
		if f != nil {
			if err := x.remove(f); err != nil {
				return 0, err
			}
		}
	}
	keep := sort.Search(len(x.recent), func(i int) bool { return x.recent[i].FirstOffset >= next })
	end := min(next, x.next)
	if keep > 0 {
		end = x.recent[keep-1].next()
	} else if x.current != nil {
		end = x.current.first // if that is below next, the file's first record does not verify
	}
	if f := x.current; f != nil {
		if err := f.handle.file.Truncate(f.byteOffset(keep)); err != nil {
			return 0, x.disk.fail("truncate", f.path, err)
		}
	}
	x.mu.Lock()
	// Views share the array. The limit on its capacity keeps new batches from overwriting what they read.
	x.recent = x.recent[:keep:keep]
	x.next = min(end, next)
	x.mu.Unlock()
	if end != next {
		return 0, &OffsetGapError{Want: end, Got: next}
	}
	applied = x.start.Index
	if keep > 0 {
		applied = x.recent[keep-1].Index // the checkpoint holds it
	}
	x.applied.Store(applied)
	return applied, nil
}

// unseal makes the newest sealed file the current file, which gets the next batch. At any moment, readers find its
// batches either in x.sealed or in x.recent. If the file's intact records end below the log's start, unseal removes
// the file, and the index is empty. The caller holds x.publishing.
func (x *offsetIndex) unseal() error {
	sealed := x.sealed[len(x.sealed)-1]
	f, ok, err := x.openFile(sealed.name)
	if err == nil && !ok {
		err = &CorruptError{Path: sealed.path, Reason: "offset file changed while open"}
	}
	var recs []batch
	if err == nil {
		recs, err = f.load()
	}
	if err != nil {
		if f != nil {
			err = errors.Join(err, f.handle.release())
		}
		return err
	}
	isBelowStart := f.next < x.start.Offset
	x.current = f
	if isBelowStart {
		x.current, recs = nil, nil
	}
	x.mu.Lock()
	x.sealed = slices.Clone(x.sealed[:len(x.sealed)-1])
	x.forgetCorruption(sealed.first, ^uint64(0))
	x.recent = recs
	x.next = max(f.next, x.start.Offset)
	x.mu.Unlock()
	if err := sealed.handle.release(); err != nil {
		if isBelowStart {
			f.handle.drop()
		}
		return fmt.Errorf("close %s: %w", sealed.path, err)
	}
	if isBelowStart {
		return x.remove(f)
	}
	return nil
}

// sync makes the index durable as far as it is published. Publishing continues meanwhile. A *NoSpaceError means
// that a part is only in memory.
func (x *offsetIndex) sync() error {
	x.publishing.Lock()
	if err := x.check(); err != nil {
		x.publishing.Unlock()
		return err
	}
	if err := x.write(); err != nil {
		x.publishing.Unlock()
		return err
	}
	f := x.current
	if f == nil || !f.handle.acquire() {
		x.publishing.Unlock()
		return nil // sealed files are synced
	}
	isNameDurable := f.isNameDurable
	// The sync runs without the lock, or each checkpoint would stall the state machine's Publish.
	x.publishing.Unlock()
	err := f.handle.file.Sync()
	if err != nil {
		err = x.disk.fail("sync", f.path, err)
	} else if !isNameDurable {
		err = x.disk.syncDir()
	}
	x.publishing.Lock()
	defer x.publishing.Unlock()
	f.isNameDurable = f.isNameDurable || err == nil
	f.handle.drop()
	return err
}

// wait blocks until the record at off is readable, the index closes, the disk fails, or ctx ends. If ctx ends, it
// returns context.Cause(ctx).
func (x *offsetIndex) wait(ctx context.Context, off uint64) error {
	for {
		if err := x.disk.failure(); err != nil {
			return err
		}
		x.mu.Lock()
		if off < x.next {
			x.mu.Unlock()
			return nil
		}
		if x.closed {
			x.mu.Unlock()
			return ErrClosed
		}
		// The channel is taken under the lock, or a publish after the check above could be missed.
		changed := x.changed.Next()
		x.mu.Unlock()
		// A failure from here on closes the channel. This check catches a failure from before the channel existed.
		if err := x.disk.failure(); err != nil {
			return err
		}
		if err := wait.For(ctx, changed); err != nil {
			return err
		}
	}
}

// diskFailed wakes all callers of wait, which then return the failure.
func (x *offsetIndex) diskFailed() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.changed.Fire()
}

// nextOffset returns the offset that the next record gets.
func (x *offsetIndex) nextOffset() uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.next
}

// lowestOffset returns the lowest readable offset.
func (x *offsetIndex) lowestOffset() uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.lowest
}

// lastApplied returns the entry index of the newest batch that was published, or that rewind kept.
func (x *offsetIndex) lastApplied() uint64 { return x.applied.Load() }

// raiseLowest makes off the lowest readable offset, unless that is higher already.
func (x *offsetIndex) raiseLowest(off uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.lowest = max(x.lowest, off)
}

// pause waits for changes of the index to end, and blocks new ones until resume. The log pauses the index
// while it moves its start.
func (x *offsetIndex) pause() { x.publishing.Lock() }

// resume ends a pause.
func (x *offsetIndex) resume() { x.publishing.Unlock() }

// setStart moves the index to the log's new start. Files entirely below the start leave the index, and takeExpired
// returns them later. The caller has paused the index.
func (x *offsetIndex) setStart(start startRecord) {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := 0
	for n < len(x.sealed) && x.sealed[n].next <= start.Offset {
		n++
	}
	below := x.sealed[:n]
	x.start = start
	x.sealed = slices.Clone(x.sealed[n:])
	x.lowest = max(x.lowest, start.Offset)
	if n > 0 {
		x.forgetCorruption(0, below[n-1].next)
	}
	x.expired = append(slices.Clone(x.expired), below...)
}

// reset empties the index: the next record gets the offset of start. It returns the
// files, which the caller passes to discard or releaseFiles. The index is paused.
func (x *offsetIndex) reset(start startRecord) []*offsetFile {
	x.mu.Lock()
	defer x.mu.Unlock()
	files := x.sealed
	if x.current != nil {
		files = append(slices.Clone(files), x.current)
	}
	x.current, x.unwritten = nil, 0
	x.start = start
	x.sealed = nil
	x.recent = nil
	x.next = start.Offset
	x.lowest = start.Offset
	x.setCorrupted(nil)
	x.changed.Fire()
	return files
}

// takeExpired returns the oldest files below the start, for the caller to discard. It stops once they take at
// least size bytes. more reports whether others are left.
func (x *offsetIndex) takeExpired(size int64) (files []*offsetFile, more bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for taken := int64(0); len(x.expired) > 0 && taken < size; {
		f := x.expired[0]
		x.expired = x.expired[1:]
		files = append(files, f)
		taken += f.byteOffset(f.count)
	}
	return files, len(x.expired) > 0
}

// offsetStats are the figures of the index for Stats.
type offsetStats struct {
	lowest, next uint64
	batches      uint64 // in all files together
	expiredBytes int64  // the total size of files below the start
}

func (x *offsetIndex) stats() offsetStats {
	x.mu.RLock()
	defer x.mu.RUnlock()
	s := offsetStats{lowest: x.lowest, next: x.next, batches: uint64(len(x.recent))}
	for _, f := range x.sealed {
		s.batches += uint64(f.count)
	}
	for _, f := range x.expired {
		s.expiredBytes += f.byteOffset(f.count)
	}
	return s
}

// close makes all later calls return ErrClosed, and wakes the callers of wait.
func (x *offsetIndex) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed = true
	x.changed.Fire()
}

// release closes the files. After a failure it does not wait for a write that
// hangs, and leaves the file of that write open.
func (x *offsetIndex) release() (err error) {
	locked := x.disk.lockUnlessHung(&x.publishing)
	x.mu.Lock()
	files := slices.Concat(x.sealed, x.expired)
	x.sealed, x.expired = nil, nil
	x.mu.Unlock()
	if locked {
		if x.current != nil {
			err = x.current.handle.release()
		}
		x.publishing.Unlock()
	}
	for _, f := range files {
		err = errors.Join(err, f.handle.release())
	}
	return err
}
