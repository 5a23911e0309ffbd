package overlay_test

import (
	"fmt"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// A dry run writes to an overlay. The filesystem below keeps its content.
func Example() {
	disk := memfs.New() // or vfs.OS{}
	if err := disk.MkdirAll("/data"); err != nil {
		fmt.Println(err)
		return
	}
	if err := vfs.WriteFileAtomic(disk, "/data/state", []byte("old")); err != nil {
		fmt.Println(err)
		return
	}

	dryRun := overlay.New(disk)
	if err := vfs.WriteFileAtomic(dryRun, "/data/state", []byte("new")); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(dryRun.Changed())
	for _, fsys := range []vfs.FS{dryRun, disk} {
		data, err := vfs.ReadFile(fsys, "/data/state")
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(string(data))
	}
	// Output:
	// [/data/state]
	// new
	// old
}
