package files

import (
	"os"
	"testing"
)

// FailSyncs sets what the syncs of files and of directories return until the test ends.
func FailSyncs(t *testing.T, file, dir error) {
	old := syncFile
	t.Cleanup(func() { syncFile = old })
	syncFile = func(f *os.File) error {
		if info, err := f.Stat(); err == nil && info.IsDir() {
			return dir
		}
		return file
	}
}

// FailLinks makes links fail with err until the test ends.
func FailLinks(t *testing.T, err error) {
	old := link
	t.Cleanup(func() { link = old })
	link = func(string, string) error { return err }
}
