package vfs

import (
	"sync"
)

// Watch wraps fsys and returns a list of its operations in progress, so that the caller can notice one that hangs. The
// list leaves out reads, since they may hang for a while on a healthy disk that is busy.
func Watch(fsys FS) (FS, *Ops) {
	w := &watchedFS{FS: fsys, ops: &Ops{m: make(map[uint64]Op)}}
	if m, ok := fsys.(Mapper); ok {
		return &watchedMapper{w, m}, w.ops
	}
	return w, w.ops
}

// Op is an operation in progress.
type Op struct {
	ID   uint64 // increases in the order in which operations begin; never 0
	What string // "sync", "write", …
	Path string
}

func (o Op) String() string { return o.What + " " + o.Path }

// Ops lists the operations in progress. It is safe for concurrent use.
type Ops struct {
	mu   sync.Mutex
	last uint64        // ID of the newest operation; guarded by mu
	m    map[uint64]Op // by ID; guarded by mu
}

// Oldest returns the operation in progress that began first. Its ID is 0 if there is none.
func (o *Ops) Oldest() Op {
	o.mu.Lock()
	defer o.mu.Unlock()
	var first Op
	for id, op := range o.m {
		if first.ID == 0 || id < first.ID {
			first = op
		}
	}
	return first
}

// do runs f and lists it as an operation meanwhile.
func (o *Ops) do(what, path string, f func() error) error {
	o.mu.Lock()
	o.last++
	id := o.last
	o.m[id] = Op{ID: id, What: what, Path: path}
	o.mu.Unlock()
	defer func() {
		o.mu.Lock()
		delete(o.m, id)
		o.mu.Unlock()
	}()
	return f()
}

type watchedMapper struct {
	*watchedFS
	Mapper
}

type watchedFS struct {
	FS
	ops *Ops
}

func (w *watchedFS) file(what, name string, open func(string) (File, error)) (f File, err error) {
	err = w.ops.do(what, name, func() (err error) {
		f, err = open(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &watchedFile{File: f, ops: w.ops, name: name}, nil
}

func (w *watchedFS) Create(name string) (File, error) { return w.file("create", name, w.FS.Create) }

func (w *watchedFS) OpenReadWrite(name string) (File, error) {
	return w.file("open", name, w.FS.OpenReadWrite)
}

func (w *watchedFS) Rename(oldname, newname string) error {
	return w.ops.do("rename", oldname, func() error { return w.FS.Rename(oldname, newname) })
}

func (w *watchedFS) Remove(name string) error {
	return w.ops.do("remove", name, func() error { return w.FS.Remove(name) })
}

func (w *watchedFS) MkdirAll(dir string) error {
	return w.ops.do("make directory", dir, func() error { return w.FS.MkdirAll(dir) })
}

func (w *watchedFS) SyncDir(dir string) error {
	return w.ops.do("sync directory", dir, func() error { return w.FS.SyncDir(dir) })
}

func (w *watchedFS) Free(dir string) (free uint64, err error) {
	err = w.ops.do("look for free space in", dir, func() (err error) {
		free, err = w.FS.Free(dir)
		return err
	})
	return free, err
}

type watchedFile struct {
	File
	ops  *Ops
	name string // the name that the file was opened by
}

func (f *watchedFile) WriteAt(b []byte, off int64) (n int, err error) {
	err = f.ops.do("write", f.name, func() (err error) {
		n, err = f.File.WriteAt(b, off)
		return err
	})
	return n, err
}

func (f *watchedFile) Truncate(size int64) error {
	return f.ops.do("truncate", f.name, func() error { return f.File.Truncate(size) })
}

func (f *watchedFile) Allocate(size int64) error {
	return f.ops.do("allocate", f.name, func() error { return f.File.Allocate(size) })
}

func (f *watchedFile) Sync() error { return f.ops.do("sync", f.name, f.File.Sync) }
