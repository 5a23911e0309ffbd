package reserve

import (
	"errors"
	"io/fs"
	"path"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	ballastFile = "ballast"
	// ballastBytes is enough for a small checkpoint and the small files that go with it. A log with smaller
	// segments gets the size of one segment.
	ballastBytes = 2 * raftstore.SmallBytes
	// ballastSteps is the number of steps in which the file shrinks. Another program may take the space that one step
	// frees and retention does not use. The remaining steps are then still available for later deletions.
	ballastSteps = 8
	// ballastPause is how long the file stays small, so that the caller of WithBallast gets the space.
	ballastPause = time.Minute
)

// ballast is a file that only occupies disk space. Retention has to write a little before it can remove a segment,
// and another program may have taken the disk's last byte.
type ballast struct {
	fs      vfs.FS
	dir     string
	segment int64 // the size of the log's segments

	mu         sync.Mutex
	size       int64     // the full size; guarded by mu
	isFullSize bool      // this process has allocated the file at its full size; guarded by mu
	growAt     time.Time // when it may grow again; guarded by mu
}

func (b *ballast) path() string { return path.Join(b.dir, ballastFile) }

// ballastSize returns the file's full size. For a large state it has space for a checkpoint that has grown by half.
func ballastSize(segment, state uint64) int64 {
	if state <= raftstore.SmallBytes {
		return int64(min(segment, ballastBytes))
	}
	return int64((state+state/2)/ballastBytes+1) * ballastBytes
}

// resize sets the size that grow gives the file.
func (b *ballast) resize(size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if size != b.size {
		b.size = size
		b.isFullSize = false
	}
}

// grow gives the file its full size. It does nothing during the pause of a shrink, if the file would
// take more than half of the free space, or if a new segment fits on the disk only without the file.
func (b *ballast) grow() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isFullSize || time.Now().Before(b.growAt) {
		return nil
	}
	free, err := b.fs.Free(b.dir)
	if err != nil {
		return err
	}
	// The ballast must not itself fill the disk, or keep the log from storing the entries that free space.
	left := int64(min(free, 1<<62)) - b.size
	displacesSegment := left < b.segment && left+b.size >= b.segment
	if left < b.size || displacesSegment {
		return nil
	}
	f, err := b.fs.OpenReadWrite(b.path())
	if errors.Is(err, fs.ErrNotExist) {
		f, err = b.fs.Create(b.path())
	}
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil && size > b.size {
		err = f.Truncate(b.size)
	}
	for to := int64(0); err == nil && to < b.size; { // in steps: a filesystem may have to write the zeros
		to = min(to+ballastBytes, b.size)
		err = f.Allocate(to)
	}
	err = errors.Join(err, f.Close())
	b.isFullSize = err == nil
	return err
}

// beyond returns how much shrink can free while that many bytes stay. The result is negative if the file is smaller.
func (b *ballast) beyond(kept, fullSize int64) int64 {
	info, _ := b.fs.Stat(b.path()) // a missing file has no size
	rest := info.Size - kept
	return rest - max(rest, 0)%max(fullSize/ballastSteps, 1)
}

// shrink frees one part of the file for at least that long, and reports whether there was one.
func (b *ballast) shrink(pause time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isFullSize = false
	f, err := b.fs.OpenReadWrite(b.path())
	if err != nil {
		return false
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size == 0 {
		return false
	}
	step := max(b.size/ballastSteps, 1)
	if err := f.Truncate(max(size-step, 0)); err != nil {
		return false
	}
	// Without the pause, the next check could take the space back before the caller has used it.
	if at := time.Now().Add(pause); at.After(b.growAt) {
		b.growAt = at
	}
	_ = f.Sync() // some filesystems free the blocks only at a sync
	return true
}

// growBallast restores the ballast file, and logs the first failure that is not a full disk. Only Run calls it.
func (d *Disk) growBallast() {
	err := d.ballast.grow()
	if err == nil || vfs.IsFull(err) {
		return
	}
	if !d.checkFailed && !d.hasWarnedOfBallast {
		d.hasWarnedOfBallast = true
		d.cfg.Logger.Warn("could not allocate the ballast file, so retention cannot free a completely full disk", "err", err)
	}
}

// WithBallast calls the given function, which must free more disk space than it takes. As long as the function fails
// on a full disk, WithBallast shrinks the ballast file and calls it again. It returns the last error.
func (d *Disk) WithBallast(write func() error) error {
	err := write()
	parts := 0
	for parts < ballastSteps && files.MentionsDiskFull(err) {
		if !d.ballast.shrink(ballastPause) {
			break
		}
		parts++
		err = write()
	}
	if parts > 0 {
		d.cfg.Logger.Warn("the disk is full: shrank the ballast file to free space for retention", "dir", d.cfg.Dir, "parts", parts)
	}
	return err
}
