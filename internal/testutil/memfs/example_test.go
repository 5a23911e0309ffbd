package memfs_test

import (
	"fmt"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// A test tries every state that a power loss can leave during a write. WriteFileAtomic always
// leaves the old content or the new one.
func Example() {
	disk := memfs.New()
	if err := disk.MkdirAll("/data"); err != nil {
		fmt.Println(err)
		return
	}
	if err := vfs.WriteFileAtomic(disk, "/data/state", []byte("old")); err != nil {
		fmt.Println(err)
		return
	}
	disk.Record()
	if err := vfs.WriteFileAtomic(disk, "/data/state", []byte("new")); err != nil {
		fmt.Println(err)
		return
	}

	found := map[string]bool{}
	for ops := range disk.Ops() + 1 {
		for every := new(memfs.Every); every.Next(); {
			data, err := vfs.ReadFile(disk.CrashWith(ops, every), "/data/state")
			if err != nil {
				fmt.Println(err)
				return
			}
			found[string(data)] = true
		}
	}
	fmt.Println(found)
	// Output: map[new:true old:true]
}
