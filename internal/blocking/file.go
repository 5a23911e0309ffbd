//go:build linux && (amd64 || arm64)

package blocking

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/internal/sysmon"
)

// isNeeded reports whether calls have to give up their processor, which may cost the wake-up of another thread.
// Tests replace it.
var isNeeded = sysmon.IsSlowed

// Fdatasync has the effect and the errors of [syscall.Fdatasync].
func Fdatasync(fd int) error {
	if !isNeeded() {
		return syscall.Fdatasync(fd)
	}
	sysmon.RestoreThread() // syncs run on every busy thread, so this reaches each sooner than the periodic call does
	begun := time.Now()
	if _, errno := call(handling(syncs.canKeep()), unix.SYS_FDATASYNC, uintptr(fd), nil, 0, 0); errno != 0 {
		return errno
	}
	syncs.note(time.Since(begun))
	return nil
}

// ReadAt returns the same results as [os.File.ReadAt]. It reads bytes in the page cache without giving up the
// processor, if the filesystem supports non-blocking reads (RWF_NOWAIT).
func ReadAt(f *os.File, b []byte, off int64) (n int, err error) {
	if !isNeeded() {
		return f.ReadAt(b, off)
	}
	raw, connErr := f.SyscallConn()
	if connErr != nil || off < 0 || raw.Control(func(fd uintptr) { n, err = readFull(fd, b, off) }) != nil {
		return f.ReadAt(b, off) // for the usual error of a negative offset or a closed file
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = &fs.PathError{Op: "read", Path: f.Name(), Err: err}
	}
	return n, err
}

// readFull fills b from the offset off. It returns io.EOF if the file ends first.
func readFull(fd uintptr, b []byte, off int64) (int, error) {
	// First read the cached bytes without blocking. Ignore an error, which may only mean that RWF_NOWAIT is not
	// supported. Do not treat 0 bytes as EOF: Linux 5.9 and 5.10 may return 0 before the end of the file.
	n, err := unix.Preadv2(int(fd), [][]byte{b}, off, unix.RWF_NOWAIT)
	if err != nil {
		n = 0
	}
	for n < len(b) {
		got, errno := call(release, unix.SYS_PREAD64, fd, unsafe.Pointer(&b[n]), uintptr(len(b)-n), uintptr(off)+uintptr(n))
		switch {
		case errno == unix.EINTR:
		case errno != 0:
			return n, errno
		case got == 0:
			return n, io.EOF
		default:
			n += got
		}
	}
	return n, nil
}
