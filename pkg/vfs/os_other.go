//go:build !linux

package vfs

import "os"

// datasync calls fsync through the os package, which on darwin reaches the disk itself
// (F_FULLFSYNC).
func datasync(f *os.File) error { return f.Sync() }

// allocate only sets the length. A full disk shows up later.
func allocate(f *os.File, size int64) error { return extend(f, size) }

// writeback does nothing: the system decides when to write.
func writeback(*os.File, int64, int64) error { return nil }

// canOverwrite returns false, since the filesystem is not known.
func canOverwrite(string) bool { return false }
