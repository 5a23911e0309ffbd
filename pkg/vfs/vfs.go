package vfs

import (
	"errors"
	"io"

	"github.com/logd-io/logd/internal/base/files"
)

// ErrLocked is returned by [FS.Lock] if another process, or another caller in this one, holds the
// lock.
var ErrLocked = errors.New("locked by another process")

// FS is a filesystem. Names are paths with slashes. Errors satisfy errors.Is with fs.ErrNotExist
// and fs.ErrExist where those apply.
type FS interface {
	// Create makes a new file and opens it for reading and writing. It fails with fs.ErrExist if
	// there is a file with that name.
	Create(name string) (File, error)
	// Open opens an existing file for reading.
	Open(name string) (File, error)
	// OpenReadWrite opens an existing file for reading and writing.
	OpenReadWrite(name string) (File, error)
	// Rename moves a file, replacing newname if it exists. It is atomic, and
	// durable once the directory is synced.
	Rename(oldname, newname string) error
	// Remove removes a file. Files that are open stay readable.
	Remove(name string) error
	// List returns the base names in dir, sorted.
	List(dir string) ([]string, error)
	// MkdirAll makes dir and its parents with mode 0700. New directories are durable, since it
	// syncs their parents. It also finishes the sync of an interrupted call.
	MkdirAll(dir string) error
	// Stat describes a file or directory.
	Stat(name string) (Info, error)
	// SyncDir makes changes of names in dir durable: new files, renames and removals.
	SyncDir(dir string) error
	// Lock takes an exclusive lock on the file name, which it makes if needed. The lock ends when
	// the Closer is closed or the process ends. Lock does not block: it returns ErrLocked.
	Lock(name string) (io.Closer, error)
	// Free returns how many bytes may still be written below dir.
	Free(dir string) (uint64, error)
}

// Info describes a file.
type Info struct {
	Size  int64 // bytes; 0 for a directory
	IsDir bool
}

// File is an open file. ReadAt, WriteAt and Sync may be called concurrently, but not with Close.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Size returns the length in bytes, including preallocated space.
	Size() (int64, error)
	// Truncate sets the length. Bytes beyond the old length read as zeros.
	Truncate(size int64) error
	// Allocate reserves disk space so that the file is at least size bytes long. Bytes that were
	// not written read as zeros.
	Allocate(size int64) error
	// Sync makes the bytes and the length durable (fdatasync). After an error, any unsynced bytes
	// may be lost, even if a later Sync succeeds.
	Sync() error
}

// Mapper is an FS that can map whole files into memory.
type Mapper interface {
	// Map maps the file read-only with its current length. The file must not become shorter while
	// it is mapped.
	Map(name string) (Mapping, error)
}

// Mapping is a mapped file. Bytes must not be used after Close.
type Mapping interface {
	Bytes() []byte
	Close() error
}

// IsFull reports whether err means that the disk or the user's quota is full. That only delays a write, while
// other errors may mean that the disk is broken.
func IsFull(err error) bool { return files.IsDiskFull(err) }
