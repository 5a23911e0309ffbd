//go:build linux && (amd64 || arm64)

package blocking

import (
	"syscall"
	"unsafe"
)

// The runtime keeps these two for use from outside: https://go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// call makes a system call without a processor. The arguments are in the order of pread(2).
//
// Between the two calls of the runtime, the goroutine may neither grow its stack nor run any other code of the
// runtime. Its stack does not move meanwhile.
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
