package commitlog_test

import (
	"fmt"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Entries are stored by index. Once the state machine has given their records offsets, readers find
// them by offset.
func Example() {
	log, err := commitlog.Open(commitlog.Options{FS: memfs.New(), Dir: "log"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer log.Close()

	records := []byte("\x05first\x06second") // {length, message} for each
	if err := log.Append([]commitlog.Entry{{Index: 1, Term: 1, Data: records}}); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("durable up to entry", log.Last(), "- readable up to offset", log.Visible())

	err = log.Publish([]commitlog.Applied{{FirstOffset: 0, Count: 2, Index: 1, Pos: 0, Len: uint32(len(records))}})
	if err != nil {
		fmt.Println(err)
		return
	}
	batches, err := log.Read(1, 1<<20)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("offsets from %d on: %q\n", batches[0].FirstOffset, batches[0].Records)
	// Output:
	// durable up to entry 1 - readable up to offset 0
	// offsets from 0 on: "\x05first\x06second"
}
