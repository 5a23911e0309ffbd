package cli

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/logd-io/logd/internal/owner"
)

// MakeFile calls write to make a new file that only its owner may access. If write succeeds, the
// file is durable, otherwise there is none. A killed process leaves its part under another name, which ends
// in ".partial". "-" stands for stdout, unless that is a terminal.
func MakeFile(env Env, file string, write func(io.Writer) error) (err error) {
	if file == "-" {
		if env.Interactive {
			return Usagef("-o is needed: the output is binary and cannot go to a terminal")
		}
		return write(env.Stdout)
	}
	folder, name := filepath.Split(file) // not cleaned: ".." may follow a link
	dir, err := os.Open(folder + ".")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	if err := checkFree(file); err != nil {
		return err
	}
	f, err := os.CreateTemp(cmp.Or(folder, "."), strings.ToValidUTF8(name[:min(len(name), 200)], "")+".*.partial")
	if err != nil {
		return err
	}
	owner.Inherit(f)
	if err = errors.Join(write(f), f.Sync(), f.Close()); err == nil {
		err = renameNew(f.Name(), file)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err := syncDir(dir); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

// checkFree fails if no new file can have that name: with fs.ErrExist if the name is taken.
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
	if os.Link(from, to) == nil {
		_ = os.Remove(from) // at worst the complete file has two names
		return nil
	}
	if err := checkFree(to); err != nil {
		return err
	}
	return os.Rename(from, to) // on a file system without links
}

// syncDir makes the entries of a directory durable, if the file system supports that.
func syncDir(dir *os.File) error {
	err := dir.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOTSUP) {
		return nil
	}
	return err
}
