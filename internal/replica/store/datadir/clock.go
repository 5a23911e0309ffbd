package datadir

import (
	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/pkg/vfs"
)

// ClockFile is the sealed file with the history of the node's clock.
const ClockFile = "clock"

// ReadClock returns the history in dir, or nil if there is none.
func ReadClock(fsys vfs.FS, dir string) (*clock.History, error) {
	return readSealed[clock.History](fsys, dir, ClockFile)
}

// WriteClock replaces the history in dir.
func WriteClock(fsys vfs.FS, dir string, h clock.History) error {
	return writeSealed(fsys, dir, ClockFile, h)
}
