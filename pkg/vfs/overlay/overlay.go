// Package overlay keeps all changes to a filesystem in memory and leaves the filesystem itself
// unchanged.
//
// Invariant: no call changes the underlying filesystem. Reads through the overlay see all changes made through it.
//
// Commands use it to open the directory of a stopped node as the node would, and to show what that would do. The
// overlay takes as much memory as the changed pages; preallocated space costs nothing until it is written. No other
// process may change the underlying files meanwhile.
package overlay

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"sync"

	"github.com/logd-io/logd/pkg/vfs"
)

// FS is an overlay. It is safe for concurrent use.
type FS struct {
	below vfs.FS

	mu    sync.Mutex
	files map[string]*node // by name; nil: the file was removed; guarded by mu
	dirs  map[string]bool  // directories created in the overlay; guarded by mu
	locks map[string]bool  // locks without an underlying file; guarded by mu
}

var _ vfs.FS = (*FS)(nil)

// New returns an overlay without any changes, on top of the given filesystem.
func New(below vfs.FS) *FS {
	return &FS{below: below, files: map[string]*node{}, dirs: map[string]bool{}, locks: map[string]bool{}}
}

// Changed returns the sorted names of the files that differ from the underlying filesystem.
func (f *FS) Changed() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var names []string
	for name, n := range f.files {
		if n == nil {
			if _, err := f.below.Stat(name); errors.Is(err, fs.ErrNotExist) {
				continue // created and removed in the overlay
			}
		} else if !n.isChanged() {
			continue
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// lookup returns the node for a file name. If there is none yet, it makes one from the underlying file.
func (f *FS) lookup(op, name string) (*node, error) {
	if n, known := f.files[name]; known {
		if n == nil {
			return nil, pathError(op, name, fs.ErrNotExist)
		}
		return n, nil
	}
	info, err := f.below.Stat(name)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir:
		return nil, pathError(op, name, errors.New("is a directory"))
	}
	n := &node{below: name, originalSize: info.Size, visibleBytes: info.Size, size: info.Size, pages: map[int64][]byte{}}
	f.files[name] = n
	return n, nil
}

func (f *FS) isDir(dir string) bool {
	if f.dirs[dir] {
		return true
	}
	info, err := f.below.Stat(dir)
	return err == nil && info.IsDir
}

// Create implements [vfs.FS].
func (f *FS) Create(name string) (vfs.File, error) {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDir(path.Dir(name)) {
		return nil, pathError("create", name, fs.ErrNotExist)
	}
	if _, err := f.lookup("create", name); !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(pathError("create", name, fs.ErrExist), err)
	}
	n := &node{originalSize: -1, pages: map[int64][]byte{}}
	f.files[name] = n
	return &file{node: n, name: name, write: true}, nil
}

// Open implements [vfs.FS].
func (f *FS) Open(name string) (vfs.File, error) { return f.open(name, false) }

// OpenReadWrite implements [vfs.FS]. It opens the underlying file only for reading.
func (f *FS) OpenReadWrite(name string) (vfs.File, error) { return f.open(name, true) }

func (f *FS) open(name string, write bool) (vfs.File, error) {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup("open", name)
	if err != nil {
		return nil, err
	}
	h := &file{node: n, name: name, write: write}
	if n.below != "" {
		h.below, err = f.below.Open(n.below)
		if err != nil {
			return nil, err
		}
	}
	return h, nil
}

// Rename implements [vfs.FS].
func (f *FS) Rename(oldname, newname string) error {
	oldname = path.Clean(oldname)
	newname = path.Clean(newname)
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.lookup("rename", oldname)
	if err != nil {
		return err
	}
	n.originalSize = -1
	f.files[oldname] = nil
	f.files[newname] = n
	return nil
}

// Remove implements [vfs.FS].
func (f *FS) Remove(name string) error {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, err := f.lookup("remove", name); err != nil {
		return err
	}
	// Deleting the map's entry would make the underlying file visible again.
	f.files[name] = nil
	return nil
}

// List implements [vfs.FS].
func (f *FS) List(dir string) ([]string, error) {
	dir = path.Clean(dir)
	f.mu.Lock()
	defer f.mu.Unlock()
	names, err := f.below.List(dir)
	if err != nil && !(errors.Is(err, fs.ErrNotExist) && f.dirs[dir]) {
		return nil, err
	}
	for name, n := range f.files {
		if path.Dir(name) != dir {
			continue
		}
		i, found := slices.BinarySearch(names, path.Base(name))
		switch {
		case n == nil && found:
			names = slices.Delete(names, i, i+1)
		case n != nil && !found:
			names = slices.Insert(names, i, path.Base(name))
		}
	}
	for d := range f.dirs {
		if i, found := slices.BinarySearch(names, path.Base(d)); path.Dir(d) == dir && d != dir && !found {
			names = slices.Insert(names, i, path.Base(d))
		}
	}
	return names, nil
}

// MkdirAll implements [vfs.FS].
func (f *FS) MkdirAll(dir string) error {
	dir = path.Clean(dir)
	f.mu.Lock()
	defer f.mu.Unlock()
	for ; !f.isDir(dir); dir = path.Dir(dir) {
		f.dirs[dir] = true
	}
	return nil
}

// Stat implements [vfs.FS].
func (f *FS) Stat(name string) (vfs.Info, error) {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isDir(name) {
		return vfs.Info{IsDir: true}, nil
	}
	n, err := f.lookup("stat", name)
	if err != nil {
		return vfs.Info{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return vfs.Info{Size: n.size}, nil
}

// SyncDir implements [vfs.FS]. It does nothing, since the overlay ends with the process.
func (f *FS) SyncDir(dir string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDir(path.Clean(dir)) {
		return pathError("sync", dir, fs.ErrNotExist)
	}
	return nil
}

// Lock locks the underlying file, so that it fails if another process holds that lock. If the file does not exist, no
// process can hold its lock, and Lock does not create it.
func (f *FS) Lock(name string) (io.Closer, error) {
	name = path.Clean(name)
	if _, err := f.below.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return f.below.Lock(name)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.locks[name] {
		return nil, pathError("lock", name, vfs.ErrLocked)
	}
	f.locks[name] = true
	return &lock{f, name}, nil
}

type lock struct {
	fs   *FS
	name string
}

func (l *lock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	delete(l.fs.locks, l.name)
	return nil
}

// Free implements [vfs.FS].
func (f *FS) Free(dir string) (uint64, error) { return f.below.Free(dir) }

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}
