//go:build !linux

package worker

import (
	"os"
	"syscall"
)

// dieWithThread does nothing on this system.
func dieWithThread(*syscall.SysProcAttr) {}

// growPipe does nothing on this system.
func growPipe(_, _ int) {}

// namelessFile returns an empty temporary file that is deleted already.
func namelessFile() (*os.File, error) {
	f, err := os.CreateTemp("", "logd-record")
	if err == nil {
		_ = os.Remove(f.Name()) // the file works all the same
	}
	return f, err
}
