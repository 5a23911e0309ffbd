package faultfs

import (
	"errors"
	"io/fs"
	"path"
	"sync"
	"syscall"

	"github.com/logd-io/logd/pkg/vfs"
)

// Quota is a filesystem with a limited size. An operation that would exceed the limit fails with
// ENOSPC and changes nothing, except that a write stores the bytes that fit. A file counts with
// its length until it is removed. Quota is safe for concurrent use.
type Quota struct {
	vfs.FS

	mu      sync.Mutex
	limit   int64
	outside int64            // bytes that other programs use; guarded by mu
	used    int64            // bytes in our files; guarded by mu
	nodes   map[string]*node // by path; guarded by mu
}

// node is a file, independent of its name.
type node struct {
	size    int64 // guarded by Quota.mu
	removed bool  // removed, or replaced; guarded by Quota.mu
}

var _ vfs.FS = (*Quota)(nil)

// NewQuota limits fsys to that many bytes. The files that already exist below dir count.
func NewQuota(fsys vfs.FS, dir string, limit int64) (*Quota, error) {
	q := &Quota{FS: fsys, limit: limit, nodes: make(map[string]*node)}
	if _, err := fsys.Stat(dir); err != nil {
		return q, nil //nolint:nilerr // dir does not exist yet
	}
	return q, q.count(dir)
}

func (q *Quota) count(dir string) error {
	names, err := q.FS.List(dir)
	if err != nil {
		return err
	}
	for _, n := range names {
		name := path.Join(dir, n)
		info, err := q.FS.Stat(name)
		if err == nil && info.IsDir {
			err = q.count(name)
		} else if err == nil {
			q.nodes[name] = &node{size: info.Size}
			q.used += info.Size
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Outside sets how many bytes of the disk other programs use. If that exceeds the remaining space, the disk is full.
func (q *Quota) Outside(bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.outside = bytes
}

// Used returns how many bytes the files in q take.
func (q *Quota) Used() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.used
}

// freeBytes returns how many bytes may still be written. The caller holds mu.
func (q *Quota) freeBytes() int64 { return max(0, q.limit-q.outside-q.used) }

// Free implements [vfs.FS].
func (q *Quota) Free(string) (uint64, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return uint64(q.freeBytes()), nil
}

// Create implements [vfs.FS]. On a full disk it fails, too.
func (q *Quota) Create(name string) (vfs.File, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.freeBytes() == 0 {
		return nil, &fs.PathError{Op: "create", Path: name, Err: syscall.ENOSPC}
	}
	f, err := q.FS.Create(name)
	if err != nil {
		return nil, err
	}
	n := &node{}
	q.nodes[path.Clean(name)] = n
	return &quotaFile{File: f, q: q, node: n, name: name}, nil
}

// OpenReadWrite implements [vfs.FS].
func (q *Quota) OpenReadWrite(name string) (vfs.File, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f, err := q.FS.OpenReadWrite(name)
	if err != nil {
		return nil, err
	}
	n := q.nodes[path.Clean(name)]
	if n == nil { // not below dir
		n = &node{}
		n.size, err = f.Size()
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		q.nodes[path.Clean(name)] = n
		q.used += n.size
	}
	return &quotaFile{File: f, q: q, node: n, name: name}, nil
}

// Rename implements [vfs.FS].
func (q *Quota) Rename(oldname, newname string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.FS.Rename(oldname, newname); err != nil {
		return err
	}
	oldname = path.Clean(oldname)
	newname = path.Clean(newname)
	n := q.nodes[oldname]
	delete(q.nodes, oldname)
	q.drop(newname)
	if n != nil {
		q.nodes[newname] = n
	}
	return nil
}

// Remove implements [vfs.FS].
func (q *Quota) Remove(name string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.FS.Remove(name); err != nil {
		return err
	}
	q.drop(path.Clean(name))
	return nil
}

// drop forgets a file. The caller holds mu.
func (q *Quota) drop(name string) {
	if n := q.nodes[name]; n != nil {
		q.used -= n.size
		n.removed = true
		delete(q.nodes, name)
	}
}

// quotaFile is an open file.
type quotaFile struct {
	vfs.File
	q    *Quota
	node *node
	name string
}

// resize notes the new size of the file. The caller holds mu.
func (f *quotaFile) resize(size int64) {
	if !f.node.removed {
		f.q.used += size - f.node.size
	}
	f.node.size = size
}

// allowedSize returns how much of the wanted size the file may get. The caller holds mu.
func (f *quotaFile) allowedSize(size int64) int64 {
	if size <= f.node.size || f.node.removed {
		return size
	}
	return min(size, f.node.size+f.q.freeBytes())
}

func (f *quotaFile) noSpaceError(op string) error {
	return &fs.PathError{Op: op, Path: f.name, Err: syscall.ENOSPC}
}

func (f *quotaFile) WriteAt(b []byte, off int64) (int, error) {
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	end := off + int64(len(b))
	allowedSize := f.allowedSize(end)
	n, err := f.File.WriteAt(b[:min(int64(len(b)), max(0, allowedSize-off))], off)
	if err != nil {
		return n, err
	}
	if n > 0 {
		f.resize(max(f.node.size, off+int64(n)))
	}
	if n < len(b) {
		return n, f.noSpaceError("write")
	}
	return n, nil
}

func (f *quotaFile) Truncate(size int64) error {
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	if f.allowedSize(size) < size {
		return f.noSpaceError("truncate")
	}
	if err := f.File.Truncate(size); err != nil {
		return err
	}
	f.resize(size)
	return nil
}

func (f *quotaFile) Allocate(size int64) error {
	f.q.mu.Lock()
	defer f.q.mu.Unlock()
	if f.allowedSize(size) < size {
		return f.noSpaceError("allocate")
	}
	if err := f.File.Allocate(size); err != nil {
		return err
	}
	f.resize(max(f.node.size, size))
	return nil
}
