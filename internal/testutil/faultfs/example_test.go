package faultfs_test

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// The second sync of a file fails. The caller gets the error, and the file keeps its content.
func Example() {
	secondSync := faultfs.All(faultfs.Is(faultfs.Sync), faultfs.Nth(2))
	disk := faultfs.Wrap(memfs.New(), faultfs.When(secondSync, faultfs.Fail(syscall.EIO)))
	if err := disk.MkdirAll("/data"); err != nil {
		fmt.Println(err)
		return
	}
	if err := vfs.WriteFileAtomic(disk, "/data/state", []byte("old")); err != nil {
		fmt.Println(err)
		return
	}

	err := vfs.WriteFileAtomic(disk, "/data/state", []byte("new"))
	fmt.Println("EIO:", errors.Is(err, syscall.EIO))

	data, err := vfs.ReadFile(disk, "/data/state")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("content:", string(data))
	// Output:
	// EIO: true
	// content: old
}
