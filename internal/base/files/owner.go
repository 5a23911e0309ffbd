//go:build unix

package files

import (
	"os"
	"path/filepath"
	"syscall"
)

// InheritOwner sets the owner and group of a file that this process has made to those of its directory. If
// the file system does not allow that, they stay as they are. InheritOwner uses the open file rather than its
// name, since the directory's owner may have put another file under that name.
func InheritOwner(f *os.File) {
	if os.Geteuid() != 0 {
		return
	}
	info, err := os.Stat(filepath.Dir(f.Name()))
	if err != nil {
		return
	}
	if dir, ok := info.Sys().(*syscall.Stat_t); ok && dir.Uid != 0 {
		_ = f.Chown(int(dir.Uid), int(dir.Gid))
	}
}

// InheritDirOwner is InheritOwner for a directory.
func InheritDirOwner(path string) {
	if os.Geteuid() != 0 {
		return
	}
	// Without O_NOFOLLOW, the parent's owner could swap in a link, and root would give its target away.
	d, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer d.Close()
	InheritOwner(d)
}
