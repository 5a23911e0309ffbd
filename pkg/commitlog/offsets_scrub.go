package commitlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
)

// scrub verifies the whole index: every record, and that it leads to the entry that it names and to earlier
// batches of its topic. It notes corruption in sealed files, and rewrites the current file if that is corrupt. It
// calls step with the size of each read beforehand. An error of step ends the scrub.
func (x *offsetIndex) scrub(step func(bytes int64) error) error {
	for from := uint64(0); ; {
		x.mu.RLock()
		i := slices.IndexFunc(x.sealed, func(f *offsetFile) bool { return f.first >= from })
		if i < 0 {
			x.mu.RUnlock()
			break
		}
		f := x.sealed[i]
		open := f.handle.acquire()
		floor := x.start.floor
		x.mu.RUnlock()
		if !open {
			return ErrClosed
		}
		err := x.scrubSealed(f, floor, step)
		f.handle.drop()
		if err != nil {
			return err
		}
		from = f.first + 1
	}
	return x.scrubCurrent(step)
}

// scrubSealed verifies a sealed file, up to the first corruption. Its header must have the given floor.
func (x *offsetIndex) scrubSealed(f *offsetFile, floor uint64, step func(int64) error) error {
	size := f.format.bytes()
	recordsPerRead := windowBytes / size
	header := make([]byte, offsetHeaderBytes)
	if err := readFull(f.handle.file, header, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s: %w", f.path, err)
	}
	if !bytes.HasPrefix(f.header(floor), header) {
		x.noteCorruption(f, "header")
		return nil
	}
	next := f.first
	var buf []byte
	var b batch
	for n := range f.count {
		if n%recordsPerRead == 0 {
			// Read the file, not the mapping, so that an unreadable disk gives an error instead of a signal.
			buf = make([]byte, min(recordsPerRead, f.count-n)*size)
			if err := step(int64(len(buf))); err != nil {
				return err
			}
			if err := readFull(f.handle.file, buf, f.byteOffset(n)); err != nil && !errors.Is(err, io.EOF) {
				return fmt.Errorf("read %s: %w", f.path, err)
			}
		}
		ok := f.format.decode(buf[n%recordsPerRead*size:], n, &b)
		switch {
		case !ok:
			x.noteCorruption(f, fmt.Sprintf("record %d does not verify", n))
			return nil
		case b.FirstOffset != next:
			x.noteCorruption(f, fmt.Sprintf("record %d begins at offset %d, not %d", n, b.FirstOffset, next))
			return nil
		}
		next = b.next()
		if reason := x.misplacementReason(&b); reason != "" {
			x.noteCorruption(f, fmt.Sprintf("record %d: %s", n, reason))
			return nil
		}
		if f.format == linkedFormat {
			// x.withView records the corruption, which may be in the file that a pointer leads to.
			if err := x.withView(func(v *view) error { return v.verifyLinks(&b) }); err != nil && !isCorrupt(err) {
				return err
			}
		}
	}
	return nil
}

// scrubCurrent compares the current file with its records in memory, and writes the
// file again if they differ.
func (x *offsetIndex) scrubCurrent(step func(int64) error) error {
	x.publishing.Lock()
	f := x.current
	n := len(x.recent) - x.unwritten
	// The step may block for long, and Publish needs the lock.
	x.publishing.Unlock()
	if f == nil {
		return nil
	}
	if err := step(f.byteOffset(n)); err != nil {
		return err
	}
	x.publishing.Lock()
	defer x.publishing.Unlock()
	if err := x.check(); err != nil {
		return err
	}
	if x.current != f {
		return nil // sealed meanwhile: the next pass reads it
	}
	want := f.header(x.start.floor)
	for i := range x.recent[:len(x.recent)-x.unwritten] {
		want = f.format.append(want, &x.recent[i])
	}
	got := make([]byte, len(want))
	err := readFull(f.handle.file, got, 0)
	if err == nil && bytes.Equal(got, want) {
		return nil
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s: %w", f.path, err)
	}
	x.logger.Error("offset file is corrupt; writing it again", "file", f.path)
	if err := x.disk.write(f.handle.file, f.path, want, 0); err != nil {
		return err
	}
	if err := f.handle.file.Sync(); err != nil {
		return x.disk.fail("sync", f.path, err)
	}
	return nil
}
