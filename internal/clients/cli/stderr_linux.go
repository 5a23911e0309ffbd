package cli

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// crashPipeBytes is the pipe size to request for standard error, so that the Go runtime's crash report fits until it is
// read. A megabyte is the default limit for a user without privileges.
const crashPipeBytes = 1 << 20

// unblockStderr makes descriptor 2 non-blocking, and returns a duplicate of the original for the log. The Go runtime
// writes its crash report to descriptor 2. If that write blocked on a full pipe, a crashed process would hang with its
// ports open; instead, the report is lost. If descriptor 2 cannot block, or cannot be changed, unblockStderr changes
// nothing.
func unblockStderr(env Env) *os.File {
	stderr, _ := env.Stderr.(*os.File)
	if stderr == nil || stderr.Fd() != 2 {
		return stderr
	}
	var stat unix.Stat_t
	if unix.Fstat(2, &stat) != nil {
		return stderr
	}
	setNonblocking := func() error { return reopen(2) }
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFIFO, unix.S_IFCHR:
	case unix.S_IFSOCK:
		if env.Getenv("JOURNAL_STREAM") != fmt.Sprintf("%d:%d", stat.Dev, stat.Ino) {
			return stderr // other processes may share it and expect writes to block
		}
		setNonblocking = func() error { return unix.SetNonblock(2, true) }
	default:
		return stderr
	}
	log, err := unix.FcntlInt(2, unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return stderr
	}
	if setNonblocking() != nil {
		_ = unix.Close(log) // the log stays on descriptor 2
		return stderr
	}
	return os.NewFile(uintptr(log), stderr.Name())
}

// reopen makes writes to the pipe or terminal at fd fail if it is full. It does not affect other
// processes that have it open, such as a shell on its terminal.
func reopen(fd int) error {
	reopened, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", fd), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	_, _ = unix.FcntlInt(uintptr(reopened), unix.F_SETPIPE_SZ, crashPipeBytes) // a smaller pipe also works
	return errors.Join(unix.Dup3(reopened, fd, 0), unix.Close(reopened))
}
