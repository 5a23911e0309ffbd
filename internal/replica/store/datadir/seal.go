package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/pkg/vfs"
)

// readSealed returns the value in a file of dir, or nil if the file does not exist.
func readSealed[T any](fsys vfs.FS, dir, file string) (*T, error) {
	b, err := vfs.ReadFile(fsys, path.Join(dir, file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	v := new(T)
	if err := files.UnsealJSON(b, v); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return v, nil
}

// writeSealed atomically replaces a file of dir with a sealed file that holds v.
func writeSealed(fsys vfs.FS, dir, file string, v any) error {
	b, err := files.SealJSON(v)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, path.Join(dir, file), b)
}
