package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sort"
	"syscall"

	"github.com/logd-io/logd/internal/base/files"
)

// OS is the filesystem of the operating system. The zero value is ready to use.
type OS struct{}

var (
	_ FS     = OS{}
	_ Mapper = OS{}
)

// Create implements [FS].
func (OS) Create(name string) (File, error) {
	return open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

// Open implements [FS].
func (OS) Open(name string) (File, error) { return open(name, os.O_RDONLY) }

// OpenReadWrite implements [FS].
func (OS) OpenReadWrite(name string) (File, error) { return open(name, os.O_RDWR) }

func open(name string, flag int) (File, error) {
	f, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	if flag&os.O_CREATE != 0 {
		files.InheritOwner(f)
	}
	return osFile{f}, nil
}

// Rename implements [FS].
func (OS) Rename(oldname, newname string) error { return os.Rename(oldname, newname) }

// Remove implements [FS].
func (OS) Remove(name string) error { return os.Remove(name) }

// List implements [FS].
func (OS) List(dir string) ([]string, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	names, err := d.Readdirnames(-1)
	if err = errors.Join(err, d.Close()); err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	sort.Strings(names)
	return names, nil
}

// MkdirAll implements [FS].
func (o OS) MkdirAll(dir string) error { return o.mkdirAll(dir, o.SyncDir) }

func (o OS) mkdirAll(dir string, syncDir func(string) error) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	info, err := os.Stat(dir)
	switch {
	case err == nil && info.IsDir():
		// An earlier call may have been interrupted after making the directory and before syncing its parent. The
		// directory is then still empty, so only an empty one needs the sync.
		if names, err := o.List(dir); err == nil && len(names) > 0 {
			return nil
		}
		if err := syncDir(parent); !isUnsyncable(err) {
			return err
		}
		return nil
	case err == nil:
		return &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if err := o.mkdirAll(parent, syncDir); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	files.InheritDirOwner(dir)
	return syncDir(parent)
}

// isUnsyncable reports whether err means that this process can never sync a directory. The parent of a mounted
// volume may be such a directory: private to another user, or on a read-only filesystem.
func isUnsyncable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL)
}

// Stat implements [FS].
func (OS) Stat(name string) (Info, error) {
	info, err := os.Stat(name)
	if err != nil {
		return Info{}, err
	}
	if info.IsDir() {
		return Info{IsDir: true}, nil
	}
	return Info{Size: info.Size()}, nil
}

// SyncDir implements [FS].
func (OS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Lock implements [FS] with flock. The lock ends with the process.
func (OS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	files.InheritOwner(f)
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = ErrLocked
		}
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, f.Close())
	}
	return fileLock{f}, nil
}

// fileLock unlocks before it closes. A child process shares the descriptor between fork and exec, and would keep the lock.
type fileLock struct{ *os.File }

func (l fileLock) Close() error {
	_ = syscall.Flock(int(l.Fd()), syscall.LOCK_UN) // it fails only for a closed file, which Close reports
	return l.File.Close()
}

// Free implements [FS] with statfs. It returns the space that a process without privileges may
// use.
func (OS) Free(dir string) (uint64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return st.Bavail * uint64(st.Bsize), nil
}

// ZeroAheadBytes returns how many zeros a log in dir should write ahead of its end, so that most of its syncs
// change no metadata. It returns 0 unless dir is on ext4 or XFS. A filesystem that copies on write would gain nothing,
// and spend its preallocated space on the zeros.
func ZeroAheadBytes(dir string) int64 {
	if !canOverwrite(dir) {
		return 0
	}
	return 256 << 10
}

type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// writebackBytes is the size of the pieces in which a large write goes to the disk.
const writebackBytes = 1 << 20

// WriteAt writes a large b in pieces and lets the disk begin with each piece at once. So copying
// and writing to disk overlap, and the next Sync does not wait for one huge request.
func (f osFile) WriteAt(b []byte, off int64) (n int, err error) {
	for len(b)-n > writebackBytes {
		w, err := f.File.WriteAt(b[n:n+writebackBytes], off+int64(n))
		n += w
		if err != nil {
			return n, err
		}
		if err := writeback(f.File, off+int64(n-w), int64(w)); err != nil {
			return n, &fs.PathError{Op: "write back", Path: f.Name(), Err: err}
		}
	}
	w, err := f.File.WriteAt(b[n:], off+int64(n))
	return n + w, err
}

func (f osFile) Allocate(size int64) error {
	if err := allocate(f.File, size); err != nil {
		return &fs.PathError{Op: "allocate", Path: f.Name(), Err: err}
	}
	return nil
}

func (f osFile) Sync() error {
	if err := datasync(f.File); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}
