package datadir

import (
	"io"
	"path"

	"github.com/logd-io/logd/pkg/vfs"
)

const LockFile = "raft.lock"

// Lock locks the replica's directory dir for this process. The error is vfs.ErrLocked if
// another process has it.
func Lock(fsys vfs.FS, dir string) (io.Closer, error) {
	return fsys.Lock(path.Join(dir, LockFile))
}
