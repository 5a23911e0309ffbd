package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/benchkit"
)

// syncTime returns the median time of a small write and its sync in a preallocated file.
func syncTime(dir string, d time.Duration) (_ time.Duration, err error) {
	name := filepath.Join(dir, "sync")
	f, err := vfs.OS{}.Create(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(name)) }()
	if err := errors.Join(f.Allocate(64<<20), f.Sync()); err != nil {
		return 0, err
	}
	block, at := make([]byte, 256), int64(0)
	load, err := benchkit.Run(context.Background(), 1, d, func(context.Context, int) error {
		_, err := f.WriteAt(block, at)
		at += int64(len(block))
		return errors.Join(err, f.Sync())
	})
	return load.P50, err
}
