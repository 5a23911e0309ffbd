//go:build !linux

package worker

import (
	"os"
	"os/exec"
)

// startTied only starts cmd. On this system, a command outlives a logd work that is killed.
func startTied(cmd *exec.Cmd) (untie func(), _ error) { return func() {}, cmd.Start() }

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
