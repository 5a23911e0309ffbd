package commitlog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/pkg/vfs"
)

// publish makes batches readable, in offset order, and skips the batches that are
// readable already. It returns the highest entry index of all given batches. An
// *OffsetGapError changes nothing. Nothing is synced.
func (x *offsetIndex) publish(batches []Applied) (applied uint64, err error) {
	x.publishing.Lock()
	defer x.publishing.Unlock()
	if err := x.check(); err != nil {
		return 0, err
	}
	v, err := x.view()
	if err != nil {
		return 0, err
	}
	defer v.release()
	for i := range batches {
		b := &batches[i]
		applied = max(applied, b.Index)
		// A replay publishes batches again, and they must not get a second record.
		if b.Count == 0 || b.FirstOffset+uint64(b.Count) <= v.next {
			continue
		}
		if err := x.derive(&v, b); err != nil {
			return 0, err
		}
	}
	// Readers see the batches only after all are derived, so a gap changes nothing.
	if len(v.recent) > len(x.recent) {
		if err := x.add(v.recent); err != nil {
			return 0, err
		}
	}
	if applied > x.applied.Load() {
		x.applied.Store(applied)
	}
	return applied, nil
}

// derive builds the index record for an applied batch and appends it to v.recent. Other views do not see the record,
// because their slices end before it. The caller holds x.publishing.
func (x *offsetIndex) derive(v *view, a *Applied) (err error) {
	if a.FirstOffset != v.next || a.Count == 0 {
		return &OffsetGapError{Want: v.next, Got: a.FirstOffset}
	}
	if !a.fitsRecord() {
		return fmt.Errorf("publish offset %d: the index cannot hold %d records in %d bytes that decode to %d; a compressed batch needs a link and at most %d bytes",
			a.FirstOffset, a.Count, a.Len, a.Decoded, MaxDecodedBytes)
	}
	b := batch{Applied: *a}
	b.byteOffset, err = x.byteOffsetOf(b.Index)
	if err != nil {
		return fmt.Errorf("publish offset %d in entry %d: %w", b.FirstOffset, b.Index, err)
	}
	if n := len(v.recent); n > 0 {
		last := &v.recent[n-1]
		b.newest = last.newest
		if last.slot+1 < x.perFile && (last.format() == b.format() || last.isFiller()) {
			b.slot = last.slot + 1
		}
	} else if n := len(v.sealed); n > 0 {
		b.newest = v.sealed[n-1].newest
	}
	b.newest = max(b.newest, b.Timestamp)
	if b.Link.Topic != 0 {
		b.shortcuts = v.shortcutsOf(&b)
	}
	v.recent = append(v.recent, b)
	v.next = b.next()
	return nil
}

// add replaces x.recent with the given longer slice, which makes the new batches readable, and writes them. If the
// disk is full, they stay only in memory: the index can be derived again, so a full disk must not stop the node. The
// caller holds x.publishing.
func (x *offsetIndex) add(recent []batch) error {
	added := len(recent) - len(x.recent)
	x.mu.Lock()
	x.recent = recent
	x.next = x.recent[len(x.recent)-1].next()
	x.changed.Fire()
	x.mu.Unlock()
	x.unwritten += added
	var full *NoSpaceError
	if err := x.write(); !errors.As(err, &full) {
		return err
	}
	x.metrics.noSpace.Inc()
	if x.unwritten == added {
		x.logger.Warn("the disk is full: the offset index grows in memory only", "err", full)
	}
	return nil
}

// write writes the unwritten batches to the files. A *NoSpaceError leaves the rest
// to the next call. The caller holds x.publishing.
func (x *offsetIndex) write() error {
	for x.unwritten > 0 {
		written := len(x.recent) - x.unwritten
		format := x.recent[written].format()
		switch {
		case x.current == nil:
			f, err := x.createFile(x.recent[0].FirstOffset, format)
			if err != nil {
				return err
			}
			x.current = f
		case written == 0 && format != x.current.format:
			// The file in the new format needs the name of the empty one.
			empty := x.current
			x.current = nil
			if err := x.remove(empty); err != nil {
				return err
			}
		case written >= x.perFile || format != x.current.format:
			if err := x.seal(written); err != nil {
				return err
			}
		default:
			n := 1
			for n < min(x.unwritten, x.perFile-written) && x.recent[written+n].format() == format {
				n++
			}
			if err := x.writeBatches(x.recent[written:written+n], written); err != nil {
				return err
			}
			x.unwritten -= n
		}
	}
	return nil
}

// writeBatches writes batches after the first n records of the current file.
func (x *offsetIndex) writeBatches(batches []batch, n int) error {
	f := x.current
	x.buf = x.buf[:0]
	for i := range batches {
		x.buf = f.format.append(x.buf, &batches[i])
	}
	switch n, err := f.handle.file.WriteAt(x.buf, f.byteOffset(n)); {
	case vfs.IsFull(err):
		return &NoSpaceError{Err: err} // the next call writes all of them again
	case err != nil || n < len(x.buf):
		return x.disk.fail("write", f.path, shortWriteError(err))
	}
	return nil
}

// seal syncs and maps the current file, which holds the first n batches of x.recent.
// The next batch begins another file. The caller holds x.publishing.
func (x *offsetIndex) seal(n int) error {
	f := x.current
	// SyncOffsets syncs only the current file, and Open reads only both ends of a sealed one.
	if err := f.handle.file.Sync(); err != nil {
		return x.disk.fail("sync", f.path, err)
	}
	if !f.isNameDurable {
		if err := x.disk.syncDir(); err != nil {
			return err
		}
	}
	if err := f.mapInto(x.disk.fs); err != nil {
		return x.disk.fail("map", f.path, err)
	}
	last := &x.recent[n-1]
	f.count = n
	f.next = last.next()
	f.newest = last.newest
	x.current = nil
	// The next file is likely to get n batches, too. The extra capacity is for the call that overflows it.
	rest := append(make([]batch, 0, n+n/16), x.recent[n:]...)
	x.mu.Lock()
	x.sealed = append(slices.Clone(x.sealed), f)
	x.recent = rest
	x.mu.Unlock()
	return nil
}
