package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/logd-io/logd/pkg/internal/sealed"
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
	if err := unseal(file, b, v); err != nil {
		return nil, err
	}
	return v, nil
}

// writeSealed atomically replaces a file of dir with a sealed file that holds v.
func writeSealed(fsys vfs.FS, dir, file string, v any) error {
	b, err := seal(v)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, path.Join(dir, file), b)
}

// seal returns the contents of a sealed file with v as JSON.
func seal(v any) ([]byte, error) {
	line, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return sealed.Seal(line), nil
}

// unseal decodes the output of seal into v. file is the name to use in errors.
func unseal(file string, b []byte, v any) error {
	line, ok := sealed.Open(b)
	if !ok {
		return fmt.Errorf("%s: it does not verify", file)
	}
	if err := json.Unmarshal(line, v); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}
