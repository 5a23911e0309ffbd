package worker

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// startTied starts cmd, which leads a process group. The kernel kills that group if this process ends before the same
// goroutine calls untie. A command that outlived logd work would have no lease.
//
// The tie is a pipe of which only this process has both ends. When one end closes, the kernel signals the owner of the other
// (see O_ASYNC in fcntl(2)). Here the owner is the group, and the signal is SIGKILL. Unlike a watching process, a pipe cannot
// be killed first, and never hits a process id that was reused.
func startTied(cmd *exec.Cmd) (untie func(), _ error) {
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return nil, os.NewSyscallError("pipe2", err)
	}
	set := func(option, value int) {
		for _, fd := range ends {
			_, _ = unix.FcntlInt(uintptr(fd), option, value) // an emulated kernel may lack an option, and must still run commands
		}
	}
	set(unix.F_SETSIG, int(unix.SIGKILL))
	set(unix.F_SETFL, unix.O_ASYNC)
	// Until the pipe has an owner, Pdeathsig covers the command itself. It fires when the starting thread ends.
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	runtime.LockOSThread()
	untie = func() {
		runtime.UnlockOSThread()
		// Clear O_ASYNC first, or closing the pipe would kill what the command has left running in the background.
		set(unix.F_SETFL, 0)
		_ = unix.Close(ends[0])
		_ = unix.Close(ends[1])
	}
	if err := cmd.Start(); err != nil {
		untie()
		return nil, err
	}
	set(unix.F_SETOWN, -cmd.Process.Pid)
	return untie, nil
}

// growPipe tries to make space for size bytes in a pipe.
func growPipe(fd, size int) {
	if has, err := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0); err == nil && has < size {
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETPIPE_SZ, size) // the caller notices if the value does not fit
	}
}

// namelessFile returns an empty file in memory.
func namelessFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("record", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), "record"), nil
}
