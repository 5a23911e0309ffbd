// Package memfs is a filesystem in memory that a test can crash, since it knows what was synced.
//
// Invariant: a crashed clone contains everything that was synced. Of the rest, it contains only
// what a disk could have kept; crash.go describes that. Clones share the bytes that do not
// change, so that a test can make millions of them.
//
// Tests and simulations use it. It is never slow and never fails; use faultfs to inject delays and errors.
package memfs

import (
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"maps"
	"path"
	"sync"
	"syscall"

	"github.com/logd-io/logd/pkg/vfs"
)

// SectorBytes is how much a disk writes atomically.
const SectorBytes = 512

// FS is the filesystem. It is safe for concurrent use.
type FS struct {
	mu          sync.Mutex
	disk        *disk           // guarded by mu
	lastInode   uint64          // newest inode number; guarded by mu
	locked      map[string]bool // guarded by mu; gone after a crash
	base        *disk           // the disk before ops; nil when not recording
	ops         []op            // guarded by mu; grows only when recording
	replayed    *disk           // the disk after the first replayedOps of ops; guarded by mu
	replayedOps int
	count       int // operations so far; guarded by mu
	syncs       int // file syncs so far; guarded by mu
}

var (
	_ vfs.FS     = (*FS)(nil)
	_ vfs.Mapper = (*FS)(nil)
)

// New returns an empty filesystem.
func New() *FS { return &FS{disk: newDisk(), locked: map[string]bool{}} }

// NewRecording returns an empty filesystem that records every operation, for CrashAt.
func NewRecording() *FS { return New().Record() }

// Record starts a new recording at the current state and returns f.
func (f *FS) Record() *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.base = f.disk.clone()
	f.ops = nil
	f.count = 0
	f.replayed = nil
	return f
}

// Ops returns the number of operations that changed the disk, including syncs. It counts from the
// last Record, if there was one.
func (f *FS) Ops() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.count
}

// Syncs returns the number of file syncs so far.
func (f *FS) Syncs() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncs
}

// Crash returns a state that a power loss now may leave, chosen by seed. It does not change f.
func (f *FS) Crash(seed uint64) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.crashed(f.disk, Random(seed))
}

// CrashAt returns a state that a power loss after the first n recorded operations may leave,
// chosen by seed.
func (f *FS) CrashAt(n int, seed uint64) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.crashed(f.replay(n), Random(seed))
}

// CrashWithZerosAt is CrashAt for a disk whose free space reads as zeros. No sector of a removed file then appears in
// another file, so a search for deleted data finds only what the program itself has left.
func (f *FS) CrashWithZerosAt(n int, seed uint64) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	d := f.replay(n).clone()
	d.freed = nil
	return f.crashed(d, Random(seed))
}

// CrashWith is CrashAt with the decisions of ch.
func (f *FS) CrashWith(n int, ch Chooser) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.crashed(f.replay(n), ch)
}

// KillAt returns the state after the process was killed after the first n recorded operations.
// All of them are there, but a later crash may lose the operations that were not synced.
func (f *FS) KillAt(n int) *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &FS{disk: f.replay(n).clone(), lastInode: f.lastInode, locked: map[string]bool{}}
}

// Kill returns a copy of the file system as a killed process would leave it: unsynced writes survive, and locks are
// released. Kill also works if f does not record its operations.
func (f *FS) Kill() *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &FS{disk: f.disk.clone(), lastInode: f.lastInode, locked: map[string]bool{}}
}

// replay returns the disk after n recorded operations. The caller must not change it. A caller
// that asks in ascending order replays each operation once.
func (f *FS) replay(n int) *disk {
	if f.base == nil || n > len(f.ops) {
		panic(fmt.Sprintf("memfs: %d of %d operations were recorded", len(f.ops), n))
	}
	if f.replayed == nil || f.replayedOps > n {
		f.replayed = f.base.clone()
		f.replayedOps = 0
	}
	for ; f.replayedOps < n; f.replayedOps++ {
		f.replayed.apply(f.ops[f.replayedOps])
	}
	return f.replayed
}

func (f *FS) crashed(d *disk, ch Chooser) *FS {
	return &FS{disk: d.crash(ch), lastInode: f.lastInode, locked: map[string]bool{}}
}

// Sum hashes all names and bytes, synced or not. Equal states have equal sums for the same seed.
func (f *FS) Sum(seed maphash.Seed) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.disk.sum(seed)
}

// do applies and records an operation. The caller holds mu.
func (f *FS) do(o op) {
	f.disk.apply(o)
	f.count++
	if f.base != nil {
		f.ops = append(f.ops, o)
	}
}

// Create implements [vfs.FS].
func (f *FS) Create(name string) (vfs.File, error) {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.disk.dirs[path.Dir(name)] == nil {
		return nil, pathError("create", name, fs.ErrNotExist)
	}
	if _, ok := f.disk.lookup(name); ok || f.disk.dirs[name] != nil {
		return nil, pathError("create", name, fs.ErrExist)
	}
	f.lastInode++
	f.do(op{kind: opCreate, inode: f.lastInode})
	f.do(op{kind: opRebind, path: path.Dir(name), re: rebinding{bind: path.Base(name), inode: f.lastInode}})
	return f.handle(f.lastInode, name, true), nil
}

// Open implements [vfs.FS].
func (f *FS) Open(name string) (vfs.File, error) { return f.open(name, false) }

// OpenReadWrite implements [vfs.FS].
func (f *FS) OpenReadWrite(name string) (vfs.File, error) { return f.open(name, true) }

func (f *FS) open(name string, write bool) (vfs.File, error) {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	id, ok := f.disk.lookup(name)
	if !ok {
		return nil, pathError("open", name, fs.ErrNotExist)
	}
	return f.handle(id, name, write), nil
}

func (f *FS) handle(id uint64, name string, write bool) *file {
	n := f.disk.inodes[id]
	n.opens++
	return &file{fs: f, node: n, inode: id, name: name, write: write}
}

// Rename implements [vfs.FS]. Both names must be in the same directory.
func (f *FS) Rename(oldname, newname string) error {
	oldname = path.Clean(oldname)
	newname = path.Clean(newname)
	f.mu.Lock()
	defer f.mu.Unlock()
	id, ok := f.disk.lookup(oldname)
	if !ok {
		return pathError("rename", oldname, fs.ErrNotExist)
	}
	if path.Dir(oldname) != path.Dir(newname) {
		return pathError("rename", newname, syscall.EXDEV)
	}
	f.do(op{kind: opRebind, path: path.Dir(oldname), re: rebinding{unbind: path.Base(oldname), bind: path.Base(newname), inode: id}})
	return nil
}

// Remove implements [vfs.FS].
func (f *FS) Remove(name string) error {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.disk.lookup(name); !ok {
		return pathError("remove", name, fs.ErrNotExist)
	}
	f.do(op{kind: opRebind, path: path.Dir(name), re: rebinding{unbind: path.Base(name)}})
	return nil
}

// List implements [vfs.FS].
func (f *FS) List(dir string) ([]string, error) {
	dir = path.Clean(dir)
	f.mu.Lock()
	defer f.mu.Unlock()
	d := f.disk.dirs[dir]
	if d == nil {
		return nil, pathError("list", dir, fs.ErrNotExist)
	}
	names := maps.Clone(d.live)
	for other := range f.disk.dirs {
		if other != dir && path.Dir(other) == dir {
			names[path.Base(other)] = 0
		}
	}
	return sortedKeys(names), nil
}

// MkdirAll implements [vfs.FS].
func (f *FS) MkdirAll(dir string) error {
	dir = path.Clean(dir)
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, c := range dir + "/" {
		if c != '/' || i == 0 {
			continue
		}
		if _, ok := f.disk.lookup(dir[:i]); ok {
			return pathError("mkdir", dir[:i], syscall.ENOTDIR)
		}
		if f.disk.dirs[dir[:i]] == nil {
			f.do(op{kind: opMkdir, path: dir[:i]})
		}
	}
	return nil
}

// Stat implements [vfs.FS].
func (f *FS) Stat(name string) (vfs.Info, error) {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.disk.dirs[name] != nil {
		return vfs.Info{IsDir: true}, nil
	}
	id, ok := f.disk.lookup(name)
	if !ok {
		return vfs.Info{}, pathError("stat", name, fs.ErrNotExist)
	}
	return vfs.Info{Size: f.disk.inodes[id].live.size}, nil
}

// SyncDir implements [vfs.FS].
func (f *FS) SyncDir(dir string) error {
	dir = path.Clean(dir)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.disk.dirs[dir] == nil {
		return pathError("sync", dir, fs.ErrNotExist)
	}
	f.do(op{kind: opSyncDir, path: dir})
	return nil
}

// Lock implements [vfs.FS]. It makes no file.
func (f *FS) Lock(name string) (io.Closer, error) {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.locked[name] {
		return nil, pathError("lock", name, vfs.ErrLocked)
	}
	f.locked[name] = true
	return &lock{fs: f, name: name}, nil
}

// Free implements [vfs.FS]. It always returns 1 TiB.
func (f *FS) Free(string) (uint64, error) { return 1 << 40, nil }

// Map implements [vfs.Mapper] with a copy.
func (f *FS) Map(name string) (vfs.Mapping, error) {
	b, err := vfs.ReadFile(f, name)
	if err != nil {
		return nil, err
	}
	return mapping(b), nil
}

// Corrupt flips the bits of mask in the byte at the given offset of a file. The change is durable, and no sync notices
// it, as on a faulty disk.
func (f *FS) Corrupt(name string, byteOffset int64, mask byte) error {
	return f.doOnFile("corrupt", name, op{kind: opCorrupt, off: byteOffset, data: []byte{mask}})
}

// MarkClean forgets that writes of name are unsynced, as a kernel does after a failed fsync.
// Processes still read the new bytes and the next sync succeeds, but a power loss undoes the
// writes.
func (f *FS) MarkClean(name string) error {
	return f.doOnFile("mark clean", name, op{kind: opMarkClean})
}

// doOnFile applies o to the file with that name. verb names the operation in the error for a missing file.
func (f *FS) doOnFile(verb, name string, o op) error {
	name = path.Clean(name)
	f.mu.Lock()
	defer f.mu.Unlock()
	id, ok := f.disk.lookup(name)
	if !ok {
		return pathError(verb, name, fs.ErrNotExist)
	}
	o.inode = id
	f.do(o)
	return nil
}

type mapping []byte

func (m mapping) Bytes() []byte { return m }
func (m mapping) Close() error  { return nil }

type lock struct {
	fs   *FS
	name string
	once sync.Once
}

func (l *lock) Close() error {
	l.once.Do(func() {
		l.fs.mu.Lock()
		defer l.fs.mu.Unlock()
		delete(l.fs.locked, l.name)
	})
	return nil
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}
