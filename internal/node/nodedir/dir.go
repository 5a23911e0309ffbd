// Package nodedir is the data directory of a running node, apart from its log. It locks the directory, restores the ids
// in it, and stores the addresses of this node and its peers.
package nodedir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/vfs"
)

// Dir is a locked data directory.
type Dir struct {
	FS vfs.FS // for all access to the directory, so that a replaced one is noticed
	ID string // the node's id; set by LoadID

	path     string
	logger   hclog.Logger
	lock     io.Closer
	replaced chan error // capacity 1: the files at path are not the files that this node opened
}

// Open creates and locks the data directory. Two processes that shared it would be two nodes with the same id.
func Open(files vfs.FS, path string, logger hclog.Logger) (_ *Dir, err error) {
	d := &Dir{FS: files, path: path, logger: logger, replaced: make(chan error, 1)}
	_, isOS := d.FS.(vfs.OS)
	if isOS {
		d.FS = &pinnedFS{replaced: d.replaced}
	}
	if err := d.FS.MkdirAll(path); err != nil {
		return nil, fmt.Errorf("data_dir %s: %w", path, err)
	}
	d.lock, err = d.FS.Lock(d.file("lock"))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return nil, fmt.Errorf("data_dir %s is in use by another logd process: stop it, or give this node a directory of its own", path)
	case err != nil:
		return nil, fmt.Errorf("data_dir %s: %w", path, err)
	}
	// This is only a warning: some volumes are mounted like that and cannot be changed.
	if st, err := os.Stat(path); isOS && err == nil && st.Mode().Perm()&0o077 != 0 {
		logger.Warn("data_dir is open to users other than its owner; run chmod 0700 on it", "data_dir", path, "mode", st.Mode().Perm())
	}
	return d, nil
}

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

func (d *Dir) file(name string) string { return filepath.Join(d.path, name) }

// RaftDir returns the replica's directory.
func (d *Dir) RaftDir() string { return d.file(datadir.Subdir) }

// Watch blocks until ctx ends or the files in data_dir are found to be replaced.
func (d *Dir) Watch(ctx context.Context) error {
	select {
	case err := <-d.replaced:
		return err
	case <-ctx.Done():
		return nil
	}
}

// pinnedFS is a file system that detects a replaced data directory. Once the path of one of its lock files no longer
// leads to the locked file, it refuses every change that takes a path. A node that has started before its disk is
// mounted would otherwise write a new cluster's files among those of the real log. A node whose directory is emptied
// would acknowledge records that it writes to deleted files.
type pinnedFS struct {
	vfs.OS
	replaced chan<- error // gets the first refusal

	mu    sync.Mutex
	locks []lockFile // guarded by mu
}

// lockFile is a lock of vfs.OS.
type lockFile interface {
	fs.File
	Name() string
}

// pinnedLock is a lock of a pinnedFS.
type pinnedLock struct {
	fs   *pinnedFS
	file lockFile
}

func (p *pinnedFS) Lock(name string) (io.Closer, error) {
	lock, err := callChecked(p, p.OS.Lock, name)
	if err != nil {
		return nil, err
	}
	file, ok := lock.(lockFile)
	if !ok {
		return nil, errors.Join(fmt.Errorf("cannot watch the lock %s: a %T is not a file", name, lock), lock.Close())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.locks = append(p.locks, file)
	return pinnedLock{p, file}, nil
}

func (l pinnedLock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	// Change a copy, since check reads the old slice without the mutex.
	l.fs.locks = slices.DeleteFunc(slices.Clone(l.fs.locks), func(f lockFile) bool { return f == l.file })
	return l.file.Close()
}

// check returns an error if the path of a lock file no longer leads to the locked file. It ignores I/O errors, and
// leaves it to the caller's next operation to report a failing disk.
func (p *pinnedFS) check() error {
	p.mu.Lock()
	locks := p.locks
	p.mu.Unlock()
	for _, lock := range locks {
		named, err := os.Stat(lock.Name())
		held, heldErr := lock.Stat() // fails if the lock has been released meanwhile
		isReplaced := errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(named, held)
		if heldErr == nil && isReplaced {
			err := fmt.Errorf("%s is not the directory in which this node started: it was moved or emptied, or a disk was mounted or unmounted there",
				filepath.Dir(lock.Name()))
			select {
			case p.replaced <- err:
			default:
			}
			return err
		}
	}
	return nil
}

// callChecked calls op unless p.check fails.
func callChecked[T any](p *pinnedFS, op func(string) (T, error), name string) (none T, err error) {
	if err := p.check(); err != nil {
		return none, err
	}
	return op(name)
}

func (p *pinnedFS) do(op func(string) error, name string) error {
	if err := p.check(); err != nil {
		return err
	}
	return op(name)
}

func (p *pinnedFS) Create(name string) (vfs.File, error) { return callChecked(p, p.OS.Create, name) }

func (p *pinnedFS) OpenReadWrite(name string) (vfs.File, error) {
	return callChecked(p, p.OS.OpenReadWrite, name)
}

func (p *pinnedFS) Rename(from, to string) error {
	return p.do(func(from string) error { return p.OS.Rename(from, to) }, from)
}

func (p *pinnedFS) Remove(name string) error  { return p.do(p.OS.Remove, name) }
func (p *pinnedFS) MkdirAll(dir string) error { return p.do(p.OS.MkdirAll, dir) }
func (p *pinnedFS) SyncDir(dir string) error  { return p.do(p.OS.SyncDir, dir) }

// Free changes nothing, but also calls check. A node calls Free regularly, so it soon notices a replaced directory and
// stops, even if it only appends to open files.
func (p *pinnedFS) Free(dir string) (uint64, error) { return callChecked(p, p.OS.Free, dir) }
