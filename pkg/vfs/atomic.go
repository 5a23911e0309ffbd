package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
)

// TempSuffix ends the name of a file that [WriteFileAtomic] has not finished. The owner of a
// directory may remove such files when it opens the directory.
const TempSuffix = ".tmp"

// WriteFileAtomic replaces the content of name. After a crash, the file has either the old
// content or the new one, complete: tmp → write → sync → rename → sync of the directory. The new
// content is durable when WriteFileAtomic returns. If it fails, it tries to remove the temporary
// file, since the disk may be full.
//
// If the returned error wraps a filesystem error, the file is unchanged. Only a failure of the final directory sync is
// not wrapped: then the new file is in place, but a crash may bring the old one back.
func WriteFileAtomic(fsys FS, name string, data []byte) error {
	tmp := name + TempSuffix
	if err := fsys.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", tmp, err)
	}
	f, err := fsys.Create(tmp)
	if err != nil {
		return fmt.Errorf("create %s: %w", tmp, err)
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		// Without this sync, a power loss could keep the rename and lose the content, old and new.
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = fsys.Remove(tmp) // only the error of the write is reported
		return fmt.Errorf("write %s: %w", tmp, err)
	}
	if err := fsys.Rename(tmp, name); err != nil {
		_ = fsys.Remove(tmp) // only the error of the rename is reported
		return fmt.Errorf("rename %s: %w", tmp, err)
	}
	if err := fsys.SyncDir(path.Dir(name)); err != nil {
		return fmt.Errorf("sync directory of %s: %v", name, err) //nolint:errorlint // not wrapped, as the comment above promises
	}
	return nil
}

// ReadFile returns the contents of name.
func ReadFile(fsys FS, name string) (data []byte, err error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return nil, fmt.Errorf("size of %s: %w", name, err)
	}
	data = make([]byte, size)
	if n, err := f.ReadAt(data, 0); n < len(data) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}
