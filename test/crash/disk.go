package main

import (
	"path"
	"strings"
	"sync"
	"syscall"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// disk is a memfs that can simulate a full disk, I/O errors, and operations that falsely report success. It tracks
// files by their current names, whereas faultfs tracks them by the names they were opened with.
type disk struct {
	*memfs.FS
	hook      faultHook // nil: the disk performs every operation as asked
	full      bool
	failSync  int        // the nth sync from now on fails; 0: none
	failWrite int        // the nth write from now on fails halfway; 0: none
	opening   sync.Mutex // Open opens many files at once, while nothing else runs
	open      map[string][]*file
}

// event is an operation about to happen.
type event struct {
	kind string // sync, syncdir, rename, remove, write, truncate
	name string // current base name
	to   string // the new base name in a rename
	dir  string
	file *file
	off  int64
	data []byte // the bytes of a write; a hook may replace it
	size int64
}

// faultHook is a function that the disk calls before an operation. If it returns true, the disk skips the operation and
// reports success.
type faultHook func(d *disk, e *event) bool

func newDisk(mem *memfs.FS) *disk { return &disk{FS: mem, open: map[string][]*file{}} }

func (d *disk) isSkipped(e *event) bool { return d.hook != nil && d.hook(d, e) }

type file struct {
	vfs.File
	d         *disk
	name      string
	hookState int // state that a faultHook may keep for this file
}

func (d *disk) track(f vfs.File, err error, name string) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	w := &file{File: f, d: d, name: path.Clean(name)}
	d.opening.Lock()
	defer d.opening.Unlock()
	d.open[w.name] = append(d.open[w.name], w)
	return w, nil
}

func (d *disk) Create(name string) (vfs.File, error) {
	if d.full && !strings.HasSuffix(name, ".off") { // publishing cannot wait for space
		return nil, syscall.ENOSPC
	}
	f, err := d.FS.Create(name)
	return d.track(f, err, name)
}

func (d *disk) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	return d.track(f, err, name)
}

func (d *disk) OpenReadWrite(name string) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name)
	return d.track(f, err, name)
}

func (d *disk) Rename(from, to string) error {
	from = path.Clean(from)
	to = path.Clean(to)
	if d.isSkipped(&event{kind: "rename", name: path.Base(from), to: path.Base(to), dir: path.Dir(from)}) {
		return nil
	}
	return d.rename(from, to)
}

func (d *disk) rename(from, to string) error {
	if err := d.FS.Rename(from, to); err != nil {
		return err
	}
	moved := d.open[from]
	delete(d.open, from)
	for _, f := range moved {
		f.name = to
	}
	d.open[to] = moved
	return nil
}

func (d *disk) Remove(name string) error {
	if d.isSkipped(&event{kind: "remove", name: path.Base(name), dir: path.Dir(name)}) {
		return nil
	}
	return d.FS.Remove(name)
}

func (d *disk) SyncDir(dir string) error {
	if d.isSkipped(&event{kind: "syncdir", dir: path.Clean(dir)}) {
		return nil
	}
	return d.FS.SyncDir(dir)
}

func (f *file) WriteAt(b []byte, off int64) (int, error) {
	if f.d.failWrite > 0 {
		f.d.failWrite--
		if f.d.failWrite == 0 {
			n, _ := f.File.WriteAt(b[:len(b)/2], off) // it fails anyway
			return n, syscall.EIO
		}
	}
	if f.d.hook != nil {
		e := event{kind: "write", name: path.Base(f.name), file: f, off: off, data: b}
		if f.d.hook(f.d, &e) {
			return len(b), nil
		}
		_, err := f.File.WriteAt(e.data, e.off)
		return len(b), err
	}
	return f.File.WriteAt(b, off)
}

func (f *file) Truncate(size int64) error {
	if f.d.isSkipped(&event{kind: "truncate", name: path.Base(f.name), file: f, size: size}) {
		return nil
	}
	return f.File.Truncate(size)
}

func (f *file) Allocate(size int64) error {
	if f.d.full {
		return syscall.ENOSPC
	}
	return f.File.Allocate(size)
}

// Sync, when it fails, leaves the file as a kernel does: the written data is marked clean, and no later sync
// writes it.
func (f *file) Sync() error {
	if f.d.failSync > 0 {
		f.d.failSync--
		if f.d.failSync == 0 {
			f.File.(interface{ MarkClean() }).MarkClean()
			return syscall.EIO
		}
	}
	if f.d.isSkipped(&event{kind: "sync", name: path.Base(f.name), file: f}) {
		return nil
	}
	return f.File.Sync()
}

func (f *file) Close() error {
	f.d.opening.Lock()
	defer f.d.opening.Unlock()
	files := f.d.open[f.name]
	for i, g := range files {
		if g == f {
			f.d.open[f.name] = append(files[:i:i], files[i+1:]...)
			break
		}
	}
	return f.File.Close()
}
