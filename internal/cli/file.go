package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/logd-io/logd/internal/owner"
)

// MakeFile calls write to make a new file that only its owner may access. If write succeeds, the
// file is durable, otherwise there is none. "-" stands for stdout, unless that is a terminal.
func MakeFile(env Env, file string, write func(io.Writer) error) (err error) {
	if file == "-" {
		if env.Interactive {
			return Usagef("-o is needed: the output is binary and cannot go to a terminal")
		}
		return write(env.Stdout)
	}
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	owner.Inherit(f)
	defer func() {
		if err = errors.Join(err, f.Sync(), f.Close(), syncDir(dir)); err != nil {
			err = errors.Join(err, os.Remove(file)) // an incomplete file must not look like a complete one
		}
	}()
	return write(f)
}

// syncDir makes the entries of a directory durable, if the file system supports that.
func syncDir(dir *os.File) error {
	err := dir.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOTSUP) {
		return nil
	}
	return err
}
