package commitlog

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/logd-io/logd/pkg/vfs"
)

// The file durable-end holds the end of the log as far as it is known to be
// synced. It is 64 bytes, little endian:
//
//	 0        8       16     24     32      40      48    52      64
//	+--------+-------+------+------+-------+-------+-----+-------+
//	| magic  | index | term | id   | byte  | cut   | crc | zeros |
//	+--------+-------+------+------+-------+-------+-----+-------+
//
// The log overwrites this file in place after every sync of a segment, without syncing it. It syncs the file before
// any operation that shortens the log. A file that does not verify counts as absent. The field cut is 1 if the log
// truncated the segment at the stored byte offset; some or all of the truncated bytes may still be on disk.
const (
	durableMagic = "LOGDEND1"
	durableFile  = "durable-end"
)

// durableEnd is the end of the entries that are known to be synced.
type durableEnd struct {
	index, term uint64 // the index and term of the newest entry
	id          uint64 // the id of its segment
	byteOffset  int64  // after the entry's frame
	cut         uint64 // 1: the segment's bytes after byteOffset are invalid
}

// durableEndFile writes the durable end. The log's writing lock guards it.
type durableEndFile struct {
	disk  *disk
	file  vfs.File
	buf   [smallFileBytes]byte // what the file holds
	isNew bool                 // open has created the file
}

// open opens the file, or creates it, and returns the durable end. ok is false if
// the file holds none.
func (f *durableEndFile) open() (d durableEnd, ok bool, err error) {
	p := f.disk.path(durableFile)
	file, err := f.disk.fs.OpenReadWrite(p)
	if errors.Is(err, fs.ErrNotExist) {
		f.isNew = true
		return d, false, f.create()
	}
	if err != nil {
		return d, false, fmt.Errorf("open %s: %w", p, err)
	}
	f.file = file
	if readFull(file, f.buf[:], 0) != nil {
		return d, false, nil //nolint:nilerr // a file that is too short counts as absent
	}
	v, ok := decodeSmall(f.buf[:], durableMagic)
	return durableEnd{index: v[0], term: v[1], id: v[2], byteOffset: int64(v[3]), cut: v[4]}, ok, nil
}

func (f *durableEndFile) create() error {
	p := f.disk.path(durableFile)
	file, err := f.disk.fs.Create(p)
	if err != nil {
		return fmt.Errorf("create %s: %w", p, err)
	}
	f.file = file
	// Append overwrites this file after its entries are durable. A full disk would be fatal there.
	if err := file.Allocate(smallFileBytes); err != nil {
		return fmt.Errorf("allocate %s: %w", p, err)
	}
	if err := errors.Join(file.Sync(), f.disk.fs.SyncDir(f.disk.dir)); err != nil {
		return fmt.Errorf("sync %s: %w", p, err)
	}
	return nil
}

// write writes d and does not sync it.
func (f *durableEndFile) write(d durableEnd) error {
	encodeSmall(f.buf[:], durableMagic, [5]uint64{d.index, d.term, d.id, uint64(d.byteOffset), d.cut})
	return f.flush()
}

// lower makes d durable. It must be called before the log is shortened to d (L10).
func (f *durableEndFile) lower(d durableEnd) error {
	if err := f.write(d); err != nil {
		return err
	}
	return f.sync()
}

// restore durably undoes a call of lower, if the log was not shortened after all. saved is a copy of f.buf from before
// that call.
func (f *durableEndFile) restore(saved [smallFileBytes]byte) error {
	f.buf = saved
	if err := f.flush(); err != nil {
		return err
	}
	return f.sync()
}

func (f *durableEndFile) flush() error {
	if n, err := f.file.WriteAt(f.buf[:], 0); err != nil || n < smallFileBytes {
		return f.disk.fail("write", f.disk.path(durableFile), shortWriteError(err))
	}
	return nil
}

func (f *durableEndFile) sync() error {
	if err := f.file.Sync(); err != nil {
		return f.disk.fail("sync", f.disk.path(durableFile), err)
	}
	return nil
}

// close closes the file, if it was opened.
func (f *durableEndFile) close() error {
	if f.file == nil {
		return nil
	}
	return f.file.Close()
}
