package vfs_test

import (
	"fmt"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// A test writes to a filesystem in memory, cuts its power, and reads the files.
func Example() {
	disk := memfs.New()
	if err := disk.MkdirAll("data"); err != nil {
		fmt.Println(err)
		return
	}
	if err := vfs.WriteFileAtomic(disk, "data/settings", []byte("kept\n")); err != nil {
		fmt.Println(err)
		return
	}
	f, err := disk.Create("data/draft")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer f.Close()
	_, err = f.WriteAt([]byte("never synced"), 0)
	fmt.Println(err)

	const seed = 1 // decides which unsynced data is lost
	after := disk.Crash(seed)
	settings, err := vfs.ReadFile(after, "data/settings")
	fmt.Printf("%s%v\n", settings, err)
	// Output:
	// <nil>
	// kept
	// <nil>
}
