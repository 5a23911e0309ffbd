package reserve

import (
	"errors"
	"path"
	"sync"

	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	ballastFile = "ballast"
	// ballastBytes is enough for the largest checkpoint and the small files that go with it.
	ballastBytes = 2 * raftstore.MaxStateBytes
)

// ballast is a file that only occupies disk space. Retention has to write a little before it can remove a segment,
// and another program may have taken the disk's last byte. The file needs no sync, since it has no content.
type ballast struct {
	fs   vfs.FS
	dir  string
	size int64

	mu      sync.Mutex
	isWhole bool // guarded by mu
}

func (b *ballast) path() string { return path.Join(b.dir, ballastFile) }

// keep creates the file if it is missing and the disk has several times its size free.
func (b *ballast) keep() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isWhole {
		return nil
	}
	info, err := b.fs.Stat(b.path())
	exists := err == nil
	if b.isWhole = exists && info.Size >= b.size; b.isWhole {
		return nil
	}
	if free, err := b.fs.Free(b.dir); err != nil || free < 4*uint64(b.size) {
		return err
	}
	open := b.fs.Create
	if exists {
		open = b.fs.OpenReadWrite
	}
	f, err := open(b.path())
	if err != nil {
		return err
	}
	err = errors.Join(f.Allocate(b.size), f.Close())
	b.isWhole = err == nil
	return err
}

// drop removes the file if the disk has less than its size free, and reports whether it did.
func (b *ballast) drop() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if free, err := b.fs.Free(b.dir); err != nil || free >= uint64(b.size) {
		return false
	}
	b.isWhole = false
	if b.fs.Remove(b.path()) != nil {
		return false
	}
	_ = b.fs.SyncDir(b.dir) // some filesystems free the space only then; otherwise a retry gets it
	return true
}

// keepBallast creates the file, unless the log may need that space.
func (d *Disk) keepBallast() {
	if d.IsLow() {
		return
	}
	if err := d.ballast.keep(); err != nil {
		d.cfg.Logger.Debug("could not create the ballast file", "err", err)
	}
}

// DropBallast frees some space on a full disk, and reports whether it did. The caller is about to write a checkpoint
// or move the start of the log, which frees more. Run takes the space back when there is plenty.
func (d *Disk) DropBallast() bool {
	dropped := d.ballast.drop()
	if dropped {
		d.cfg.Logger.Warn("the disk is full: removed the ballast file to make room for retention", "dir", d.cfg.Dir)
	}
	return dropped
}
