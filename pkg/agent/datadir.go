package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/vfs"
)

// openDir locks the data directory: two processes in one would be two nodes with one id.
func (a *Agent) openDir() error {
	if err := a.deps.FS.MkdirAll(a.cfg.DataDir); err != nil {
		return fmt.Errorf("data_dir %s: %w", a.cfg.DataDir, err)
	}
	lock, err := a.deps.FS.Lock(filepath.Join(a.cfg.DataDir, "lock"))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("data_dir %s is in use by another logd process: stop it, or give this node a directory of its own", a.cfg.DataDir)
	case err != nil:
		return fmt.Errorf("data_dir %s: %w", a.cfg.DataDir, err)
	}
	a.open.push(lock)
	if _, ok := a.deps.FS.(vfs.OS); !ok {
		return nil
	}
	dir, err := os.Open(a.cfg.DataDir)
	if err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	a.open.push(dir)
	a.deps.FS = pinnedFS{dir: dir, replaced: a.replaced}
	// This is only a warning: some volumes are mounted like that and cannot be changed.
	if st, err := dir.Stat(); err == nil && st.Mode().Perm()&0o077 != 0 {
		a.logger.Warn("data_dir is open to users other than its owner; run chmod 0700 on it", "data_dir", a.cfg.DataDir, "mode", st.Mode().Perm())
	}
	return nil
}

// watchDir blocks until ctx ends or data_dir is found to be another directory.
func (a *Agent) watchDir(ctx context.Context) error {
	select {
	case <-a.replaced:
		return fmt.Errorf("%s %w", a.cfg.DataDir, errReplaced)
	case <-ctx.Done():
		return nil
	}
}

var errReplaced = errors.New("is not the directory in which this node started: it was moved or removed, or a disk was mounted or unmounted there")

// pinnedFS changes no file by name once the path of dir leads elsewhere. A node that has started before its disk is
// mounted would otherwise write a new cluster's files among those of the real log.
type pinnedFS struct {
	vfs.OS
	dir      *os.File
	replaced chan struct{} // gets a token with each refusal
}

// check returns an error if the path of dir does not lead to dir.
func (p pinnedFS) check() error {
	named, err := os.Stat(p.dir.Name())
	held, failed := p.dir.Stat()
	if errors.Is(err, fs.ErrNotExist) || err == nil && failed == nil && !os.SameFile(named, held) {
		wait.Wake(p.replaced)
		return fmt.Errorf("%s %w", p.dir.Name(), errReplaced)
	}
	return nil // the operation itself reports a disk that fails
}

// pinned calls op unless p.check fails.
func pinned[T any](p pinnedFS, op func(string) (T, error), name string) (none T, err error) {
	if err := p.check(); err != nil {
		return none, err
	}
	return op(name)
}

func (p pinnedFS) do(op func(string) error, name string) error {
	if err := p.check(); err != nil {
		return err
	}
	return op(name)
}

func (p pinnedFS) Create(name string) (vfs.File, error) { return pinned(p, p.OS.Create, name) }

func (p pinnedFS) OpenReadWrite(name string) (vfs.File, error) {
	return pinned(p, p.OS.OpenReadWrite, name)
}

func (p pinnedFS) Rename(from, to string) error {
	return p.do(func(from string) error { return p.OS.Rename(from, to) }, from)
}

func (p pinnedFS) Remove(name string) error  { return p.do(p.OS.Remove, name) }
func (p pinnedFS) MkdirAll(dir string) error { return p.do(p.OS.MkdirAll, dir) }
func (p pinnedFS) SyncDir(dir string) error  { return p.do(p.OS.SyncDir, dir) }

// Free checks too, because a node calls it regularly. One that only appends to open files thus ends soon.
func (p pinnedFS) Free(dir string) (uint64, error) { return pinned(p, p.OS.Free, dir) }
