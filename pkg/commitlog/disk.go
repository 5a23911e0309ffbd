package commitlog

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/pkg/vfs"
)

// disk is the directory of a log. It remembers the first failure of any of its operations. From then on,
// nothing in the directory is trusted until the log is opened again (L4).
//
// An operation that fails returns the *FatalError to its caller, which holds locks. The exported method of Log
// releases those locks and then passes the error to disk.report. Only disk.report notifies the operator.
type disk struct {
	fs      vfs.FS
	dir     string
	logger  hclog.Logger
	metrics *metrics
	onFatal func(error) // Options.OnFatal; may be nil
	wake    func()      // wakes the callers of Wait after the first failure

	failed    atomic.Pointer[FatalError]
	lastSync  atomic.Int64  // duration of the newest sync of entries, in ns
	slowSyncs atomic.Uint64 // syncs of entries that took SlowSync or longer
}

// lockFile is the file that an open log keeps locked.
const lockFile = "lock"

// firstFailure marks the disk's first FatalError on its way from the failed operation to disk.report.
type firstFailure struct{ *FatalError }

func (d *disk) path(name string) string { return d.dir + "/" + name }

// failure returns the *FatalError of a disk that has failed, else nil.
func (d *disk) failure() error {
	if f := d.failed.Load(); f != nil {
		return f
	}
	return nil
}

// check returns the *FatalError of a disk that has failed, else ErrClosed if closed is set. mu guards closed.
func (d *disk) check(mu *sync.RWMutex, closed *bool) error {
	if err := d.failure(); err != nil {
		return err
	}
	mu.RLock()
	defer mu.RUnlock()
	if *closed {
		return ErrClosed
	}
	return nil
}

// lockUnlessHung locks mu and returns true. If mu is held and the disk has failed, it returns false at once, because
// the holder may hang in I/O.
func (d *disk) lockUnlessHung(mu *sync.Mutex) bool {
	if mu.TryLock() {
		return true
	}
	if d.failure() != nil {
		return false
	}
	mu.Lock()
	return true
}

// fail records that op failed. It always returns the disk's first failure, even if that came from another operation.
// The caller must not hold a lock that readers take.
func (d *disk) fail(op, path string, err error) error {
	f := &FatalError{Op: op, Path: path, Err: err}
	// Only the first failure counts, so all calls return one error and OnFatal runs once (L4).
	if !d.failed.CompareAndSwap(nil, f) {
		return d.failed.Load()
	}
	d.wake()
	return firstFailure{f}
}

// report returns the error that an exported method should return for err. If err is a firstFailure, report unwraps it,
// logs it and calls OnFatal, so the caller must hold no lock.
func (d *disk) report(err error) error {
	if err == nil {
		return nil // errors.As would allocate
	}
	var first firstFailure
	if !errors.As(err, &first) {
		return err
	}
	d.logger.Error("log failed", "op", first.Op, "path", first.Path, "err", first.Err)
	if d.onFatal != nil {
		d.onFatal(first.FatalError)
	}
	return first.FatalError
}

// unwrapFailure unwraps a firstFailure as disk.report does, but neither logs it nor calls OnFatal. Open uses it,
// because there is no log yet that could fail.
func unwrapFailure(err error) error {
	var first firstFailure
	if errors.As(err, &first) {
		return first.FatalError
	}
	return err
}

// failUnlessFull returns a *NoSpaceError if op failed because the disk is full. Otherwise it marks the disk as failed.
// It is for operations that run before the log's contents change.
func (d *disk) failUnlessFull(op, path string, err error) error {
	if vfs.IsFull(err) {
		return &NoSpaceError{Err: err}
	}
	return d.fail(op, path, err)
}

// discard removes a file, and releases its handle even if that fails. Readers that hold the file can keep reading.
func (d *disk) discard(name string, h *handle) error {
	if err := d.remove(name); err != nil {
		h.drop()
		return err
	}
	if err := h.release(); err != nil {
		return d.fail("close", d.path(name), err)
	}
	return nil
}

// write writes all of b at byteOffset in f. Any error marks the disk as failed, even a full disk.
func (d *disk) write(f vfs.File, path string, b []byte, byteOffset int64) error {
	if n, err := f.WriteAt(b, byteOffset); err != nil || n < len(b) {
		return d.fail("write", path, shortWriteError(err))
	}
	return nil
}

// syncEntries syncs a file that holds entries, and measures how long it takes.
func (d *disk) syncEntries(f vfs.File, path string) error {
	begin := time.Now()
	if err := f.Sync(); err != nil {
		// A retry could succeed without the data, because a failed sync may mark its pages clean.
		return d.fail("sync", path, err)
	}
	took := time.Since(begin)
	d.lastSync.Store(int64(took))
	if took >= SlowSync {
		d.slowSyncs.Add(1)
	}
	d.metrics.sync.Observe(took.Seconds())
	return nil
}

// syncDir syncs the directory, which makes the creation, renaming and removal of files durable.
func (d *disk) syncDir() error {
	if err := d.fs.SyncDir(d.dir); err != nil {
		return d.fail("sync directory", d.dir, err)
	}
	return nil
}

// remove removes a file. The removal is durable after the next syncDir.
func (d *disk) remove(name string) error {
	if err := d.fs.Remove(d.path(name)); err != nil {
		return d.fail("remove", d.path(name), err)
	}
	return nil
}

// rename renames a file. The new name is durable after the next syncDir.
func (d *disk) rename(from, to string) error {
	if err := d.fs.Rename(d.path(from), d.path(to)); err != nil {
		return d.fail("rename", d.path(from), err)
	}
	return nil
}

// shortWriteError returns the error of a write that wrote too few bytes. err is what
// the write itself returned.
func shortWriteError(err error) error {
	if err == nil {
		return io.ErrShortWrite
	}
	return err
}

// readFull reads len(b) bytes at off, or fails.
func readFull(f vfs.File, b []byte, off int64) error {
	if n, err := f.ReadAt(b, off); n < len(b) {
		return shortReadError(n, len(b), err)
	}
	return nil
}

// shortReadError returns the error of a read that returned n of want bytes. err is
// what the read itself returned.
func shortReadError(n, want int, err error) error {
	if err == nil {
		err = fmt.Errorf("short read: %d of %d bytes", n, want)
	}
	return err
}
