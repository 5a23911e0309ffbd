//go:build linux && (amd64 || arm64)

package blocking

import (
	"syscall"
	"unsafe"
)

// The runtime keeps these two functions available to linkname from other packages: https://go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// call releases the goroutine's processor (the scheduler's P) and makes a system call. The arguments are in the order
// of pread(2).
//
// Between entersyscallblock and exitsyscall, the goroutine must not grow its stack or run any other runtime code. Its
// stack does not move meanwhile.
//
//go:nosplit
//go:norace
//go:noinline
func call(trap, fd uintptr, buf unsafe.Pointer, size, offset uintptr) (int, syscall.Errno) {
	entersyscallblock()
	n, _, errno := syscall.RawSyscall6(trap, fd, uintptr(buf), size, offset, 0, 0)
	exitsyscall()
	return int(n), errno
}
