package files

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Create calls write to make a new, durable file. It fails with fs.ErrExist if the name is taken.
// After an error, it leaves no file.
func Create(file string, mode fs.FileMode, write func(io.Writer) error) error {
	if err := checkFree(file); err != nil {
		return err
	}
	if err := writeViaTemp(file, mode, write, renameNew); err != nil {
		return err
	}
	if err := syncName(file); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

// Replace is like Create, but replaces a file of that name. It replaces a symlink, not its target.
// After an error, the name has the complete old or the complete new content.
func Replace(file string, mode fs.FileMode, write func(io.Writer) error) error {
	if err := writeViaTemp(file, mode, write, os.Rename); err != nil {
		return err
	}
	return syncName(file)
}

// privateMode is the mode of a file until it is complete.
const privateMode = 0o600

// Tests replace these calls to make them fail.
var (
	syncFile = (*os.File).Sync
	link     = os.Link
)

// writeViaTemp writes and syncs a temporary file, and calls rename to give it its name.
func writeViaTemp(file string, mode fs.FileMode, write func(io.Writer) error, rename func(from, to string) error) error {
	folder, name := filepath.Split(file) // not cleaned: ".." may follow a link
	f, err := os.CreateTemp(cmp.Or(folder, "."), strings.ToValidUTF8(name[:min(len(name), 200)], "")+".*.partial")
	if err != nil {
		return &fs.PathError{Op: "open", Path: file, Err: Cause(err)}
	}
	InheritOwner(f)
	if err = write(f); err == nil && mode != privateMode {
		err = f.Chmod(mode)
	}
	// Sync before the rename, or a power loss could leave the name with incomplete content.
	syncErr := syncFile(f)
	closeErr := f.Close()
	err = errors.Join(err, syncErr, closeErr)
	if err == nil {
		err = rename(f.Name(), file)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// checkFree returns an error if a new file cannot have that name. The error is fs.ErrExist if the name is taken.
func checkFree(file string) error {
	_, err := os.Lstat(file)
	switch {
	case err == nil:
		return &fs.PathError{Op: "open", Path: file, Err: syscall.EEXIST}
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// renameNew renames a file, unless the new name is taken.
func renameNew(from, to string) error {
	// Unlike a rename, a link fails if another process has taken the name meanwhile.
	if link(from, to) == nil {
		_ = os.Remove(from) // at worst the complete file has two names
		return nil
	}
	if err := checkFree(to); err != nil {
		return err
	}
	return os.Rename(from, to) // on a file system without links
}

// syncName makes the name of a file durable. It does nothing if the file system cannot sync a directory,
// or if the user may write to the directory but not read it.
func syncName(file string) error {
	folder, _ := filepath.Split(file)
	dir, err := os.Open(folder + ".")
	if err == nil {
		err = errors.Join(syncFile(dir), dir.Close())
	}
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOTSUP) || errors.Is(err, syscall.EACCES) {
		return nil
	}
	return err
}
