package commitlog

import (
	"errors"
	"fmt"
)

// recover opens the usable part of the index of a log that begins at start: the
// files from there on, without a gap, up to the first corruption. It removes the rest,
// which the state machine publishes again when it replays entries.
func (x *offsetIndex) recover(start startRecord) error {
	names, err := x.disk.fs.List(x.disk.dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", x.disk.dir, err)
	}
	names = sortOffsetNames(names)
	x.start = start
	x.next = start.Offset
	x.lowest = start.Offset
	for i, name := range names {
		usable, err := x.recoverFile(name, names[i+1:])
		if err != nil {
			return err
		}
		rest := names[i:]
		switch {
		case usable && x.current == nil:
			continue
		case usable:
			// This file gets the next batch, so no file can follow it. Any later files are left over from a
			// rewind that a crash interrupted.
			rest = rest[1:]
		default:
			x.logger.Warn("dropping the offset index from this file on", "file", name, "next", x.next)
		}
		for _, name := range rest {
			if err := x.disk.remove(name); err != nil {
				return err
			}
		}
		break
	}
	if x.current == nil && len(x.sealed) > 0 {
		return x.unseal()
	}
	return nil
}

// recoverFile adds the named file to the index. laterNames lists the files that follow it. usable is false if the
// index ends before the file.
func (x *offsetIndex) recoverFile(name string, laterNames []string) (usable bool, err error) {
	f, ok, err := x.openFile(name)
	giveUp := func() (bool, error) {
		if f == nil {
			return false, err
		}
		return false, errors.Join(err, f.handle.release())
	}
	switch n := len(x.sealed); {
	case err != nil:
		return giveUp()
	case !ok:
		// The file is corrupt, or belongs to a log that was emptied. Later calls check whether the following
		// files fit without it.
		if _, err := giveUp(); err != nil {
			return false, err
		}
		return true, x.disk.remove(name)
	case n > 0 && f.first != x.sealed[n-1].next:
		return giveUp()
	case n == 0 && f.first > x.start.Offset:
		return giveUp() // only the first file may begin below the start
	}
	sealed := false
	if len(laterNames) > 0 {
		if err = x.openSealed(f, laterNames[0]); err != nil && !errors.Is(err, errCorruptedFile) {
			return giveUp()
		}
		sealed = err == nil
	}
	if sealed && f.next <= x.start.Offset {
		return true, x.remove(f) // a crash kept retention from removing it
	}
	if sealed {
		x.sealed = append(x.sealed, f)
		x.next = f.next
		return true, nil
	}
	recs, err := f.load()
	if err != nil || f.next < x.start.Offset {
		return giveUp()
	}
	// Records behind a torn one may verify, and must not rejoin the index when the gap is written again.
	if err := f.handle.file.Truncate(f.byteOffset(len(recs))); err != nil {
		f.handle.drop()
		return false, x.disk.fail("truncate", f.path, err)
	}
	x.current = f
	x.recent = recs
	x.next = f.next
	return true, nil
}

// openSealed reads the first and the last record of a sealed file, maps it, and sets the fields of a sealed file. It
// reads nothing else, so that a long log opens as fast as a short one. That suffices: the file was synced before the
// next one began, and a read or a scrub detects later corruption.
//
// It returns errCorruptedFile if the file is corrupt or incomplete. A file that is not full still counts as complete if
// the following file begins where it ends, as after a change of format, or if it lies entirely below the log's start.
func (x *offsetIndex) openSealed(f *offsetFile, following string) error {
	size, err := f.handle.file.Size()
	if err != nil {
		return fmt.Errorf("size of %s: %w", f.path, err)
	}
	f.count = min(x.perFile, int(size)/f.format.bytes()-1)
	if f.count < 1 {
		return errCorruptedFile
	}
	last, err := f.at(f.count - 1)
	if err != nil {
		return orCorruptedFile(err)
	}
	first, err := f.at(0)
	if err != nil {
		return orCorruptedFile(err)
	}
	isComplete := f.count >= x.perFile || last.next() <= x.start.Offset || offsetFileName(last.next()) == following
	if first.FirstOffset != f.first || !isComplete {
		return errCorruptedFile
	}
	if err := f.mapInto(x.disk.fs); err != nil {
		return err
	}
	f.next = last.next()
	f.newest = last.newest
	return nil
}

// errCorruptedFile ends the usable part of the index.
var errCorruptedFile = errors.New("corrupt offset file")

// orCorruptedFile returns errCorruptedFile for corruption, and err if the disk cannot be
// read.
func orCorruptedFile(err error) error {
	if isCorrupt(err) {
		return errCorruptedFile
	}
	return err
}
