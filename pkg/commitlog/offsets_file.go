package commitlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/logd-io/logd/pkg/vfs"
)

// offsetFile is a file of the offset index.
type offsetFile struct {
	name   string
	path   string
	first  uint64 // its first offset
	format offsetFormat
	handle *handle

	// The index sets these fields when it seals the file. Until then, offsetIndex.recent has the file's records.
	count  int    // records
	next   uint64 // offset after its last batch
	newest int64  // highest time in this and all earlier files
	data   []byte // the file, mapped; nil if the FS cannot map

	isNameDurable bool // the file's name is durable; guarded by offsetIndex.publishing
}

// header returns the file's encoded header. floor comes from the log's start record.
func (f *offsetFile) header(floor uint64) []byte {
	return offsetHeader{f.format, f.first, floor}.encode()
}

func offsetFileName(first uint64) string { return fmt.Sprintf("%020d%s", first, offsetSuffix) }

// parseOffsetFileName is the inverse of offsetFileName.
func parseOffsetFileName(name string) (first uint64, ok bool) {
	first, err := strconv.ParseUint(strings.TrimSuffix(name, offsetSuffix), 10, 64)
	return first, err == nil && offsetFileName(first) == name
}

// byteOffset returns where in the file record n is.
func (f *offsetFile) byteOffset(n int) int64 { return int64(n+1) * int64(f.format.bytes()) }

// at returns record n of a sealed file.
func (f *offsetFile) at(n int) (b batch, err error) {
	err = f.read(n, &b)
	return b, err
}

// read sets b to record n of a sealed file.
func (f *offsetFile) read(n int, b *batch) error {
	var r []byte
	if f.data != nil {
		r = f.data[f.byteOffset(n):]
	} else {
		r = make([]byte, f.format.bytes())
		if err := readFull(f.handle.file, r, f.byteOffset(n)); err != nil {
			return fmt.Errorf("read %s: %w", f.path, err)
		}
	}
	if !f.format.decode(r, n, b) {
		return &CorruptError{Path: f.path, Place: f.byteOffset(n), Reason: "offset record"}
	}
	return nil
}

// atChecked returns record n of a sealed file, and verifies that it begins where the one before it ends. A record's
// checksum does not cover its byte offset, so a misdirected write could otherwise mislead a search. For n = count it
// returns an empty batch at the file's end.
func (f *offsetFile) atChecked(n int) (b batch, err error) {
	begin := f.first
	if n > 0 {
		if err := f.read(n-1, &b); err != nil {
			return batch{}, err
		}
		begin = b.next()
	}
	b = batch{Applied: Applied{FirstOffset: f.next}}
	if n < f.count {
		err = f.read(n, &b)
	}
	if err == nil && b.FirstOffset != begin {
		err = &CorruptError{Path: f.path, Place: f.byteOffset(n), Reason: "offset record does not follow the one before it"}
	}
	return b, err
}

// search returns the number of the first record that matches, or f.count if none does. It is a binary search, so the
// predicate must be false up to some record, and true from there on.
func (f *offsetFile) search(matches func(*batch) bool) (n int, err error) {
	var b batch
	n = sort.Search(f.count, func(i int) bool {
		if e := f.read(i, &b); e != nil {
			err = e
			return true
		}
		return matches(&b)
	})
	return n, err
}

// load returns the file's records. It stops before the first record that does not verify or does not follow its
// predecessor. It sets f.next and f.newest from the last record that it returns.
func (f *offsetFile) load() (recs []batch, err error) {
	size, err := f.handle.file.Size()
	if err != nil {
		return nil, fmt.Errorf("size of %s: %w", f.path, err)
	}
	b := make([]byte, size)
	if err := readFull(f.handle.file, b, 0); err != nil && size > 0 {
		return nil, fmt.Errorf("read %s: %w", f.path, err)
	}
	f.next, f.newest = f.first, 0
	recs = make([]batch, 0, len(b)/f.format.bytes())
	for n := 0; f.byteOffset(n+1) <= size; n++ {
		var r batch
		ok := f.format.decode(b[f.byteOffset(n):], n, &r)
		if !ok || r.FirstOffset != f.next {
			break
		}
		recs = append(recs, r)
		f.next = r.next()
		f.newest = r.newest
	}
	return recs, nil
}

// mapInto memory-maps a file that no longer changes, if fsys supports that.
func (f *offsetFile) mapInto(fsys vfs.FS) error {
	m, ok := fsys.(vfs.Mapper)
	if !ok {
		return nil
	}
	mm, err := m.Map(f.path)
	if err != nil {
		return fmt.Errorf("map %s: %w", f.path, err)
	}
	f.handle.mapping = mm
	f.data = mm.Bytes()
	return nil
}

// createFile creates the file that begins with the offset first.
func (x *offsetIndex) createFile(first uint64, format offsetFormat) (*offsetFile, error) {
	name := offsetFileName(first)
	f := &offsetFile{name: name, path: x.disk.path(name), first: first, format: format}
	file, err := x.disk.fs.Create(f.path)
	if err != nil {
		return nil, x.disk.failUnlessFull("create", f.path, err)
	}
	f.handle = newHandle(file)
	n, err := file.WriteAt(f.header(x.start.floor), 0)
	if vfs.IsFull(err) {
		// The next attempt creates the file again, which fails if it exists.
		if rerr := errors.Join(f.handle.release(), x.disk.fs.Remove(f.path)); rerr != nil {
			return nil, x.disk.fail("remove", f.path, rerr)
		}
		return nil, &NoSpaceError{Err: err}
	}
	if err != nil || n < format.bytes() {
		return nil, x.disk.fail("write", f.path, errors.Join(shortWriteError(err), f.handle.release()))
	}
	return f, nil
}

// openFile opens a file of the index. ok is false if its name or header does not verify, or if it belongs to
// a log that was emptied. f is nil if the name is invalid.
func (x *offsetIndex) openFile(name string) (f *offsetFile, ok bool, err error) {
	first, ok := parseOffsetFileName(name)
	if !ok {
		return nil, false, nil
	}
	f = &offsetFile{name: name, path: x.disk.path(name), first: first, next: first}
	file, err := x.disk.fs.OpenReadWrite(f.path)
	if err != nil {
		return nil, false, fmt.Errorf("open %s: %w", f.path, err)
	}
	f.handle = newHandle(file)
	b := make([]byte, linkedFormat.bytes())
	n, err := file.ReadAt(b, 0)
	if n < len(b) && err != nil && !errors.Is(err, io.EOF) {
		return f, false, fmt.Errorf("read %s: %w", f.path, err)
	}
	h, ok := decodeOffsetHeader(b[:n])
	f.format = h.format
	return f, ok && h.first == first && h.floor == x.start.floor, nil
}

// remove removes a file that has left the index.
func (x *offsetIndex) remove(f *offsetFile) error { return x.disk.discard(f.name, f.handle) }

// discard removes files that have left the index. It releases all handles even if a removal fails.
func (x *offsetIndex) discard(files []*offsetFile) error {
	for i, f := range files {
		if err := x.remove(f); err != nil {
			releaseFiles(files[i+1:])
			return err
		}
	}
	return nil
}

// releaseFiles drops the handles of files that the index does not list, for example because a failure interrupted
// their removal.
func releaseFiles(files []*offsetFile) {
	for _, f := range files {
		f.handle.drop()
	}
}

// sortOffsetNames keeps the names of offset files, in offset order.
func sortOffsetNames(names []string) []string {
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, offsetSuffix) })
	slices.Sort(names)
	return names
}
