//go:build linux && (amd64 || arm64)

package blocking

import (
	"syscall"
	"unsafe"
)

// The runtime keeps these three functions available to linkname from other packages: https://go.dev/issue/67401.

//go:linkname entersyscall runtime.entersyscall
func entersyscall()

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// handling says what a call does with its goroutine's processor (the scheduler's P).
type handling bool

const (
	release handling = false // give it up at once
	keep    handling = true  // keep it until the monitor takes it away, as an ordinary system call does
)

// call makes a system call, whose arguments are in the order of pread(2).
//
// Between entering the call and exitsyscall, the goroutine must not grow its stack or run any other runtime code. Its
// stack does not move meanwhile.
//
//go:nosplit
//go:norace
//go:noinline
func call(processor handling, trap, fd uintptr, buf unsafe.Pointer, size, offset uintptr) (int, syscall.Errno) {
	if processor == keep {
		entersyscall()
	} else {
		entersyscallblock()
	}
	n, _, errno := syscall.RawSyscall6(trap, fd, uintptr(buf), size, offset, 0, 0)
	exitsyscall()
	return int(n), errno
}
