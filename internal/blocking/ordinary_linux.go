//go:build !(amd64 || arm64)

package blocking

import "syscall"

// Fdatasync calls [syscall.Fdatasync].
func Fdatasync(fd int) error { return syscall.Fdatasync(fd) }
