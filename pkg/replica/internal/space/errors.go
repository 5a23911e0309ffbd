package space

import (
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/syntax"
)

// DiskLowError refuses a batch for lack of disk space. A batch needs free space above the reserve on a majority of the
// voters that includes the leader. Nothing was appended.
type DiskLowError struct {
	Low          []string // ids of voters below their reserve
	Silent       []string // ids of voters that do not respond
	Holder       string   // the topic to trim; "" unless one holds the missing bytes
	Missing      uint64   // the bytes to free on the leader
	PackingLacks uint64   // the bytes that packing lacks to free any space
	NeedsUpgrade bool     // never set
	RetryAfter   time.Duration
}

func (e *DiskLowError) Error() string {
	msg := "disk below its reserve on " + strings.Join(e.Low, ", ")
	if len(e.Silent) > 0 {
		msg += ", and no response from " + strings.Join(e.Silent, ", ")
	}
	msg += ": enlarge the disk, free up space outside data_dir, or lower log.reserve"
	if e.Missing > 0 {
		msg += "; the leader lacks " + syntax.CompactSize(e.Missing)
	}
	if e.PackingLacks > 0 {
		msg += fmt.Sprintf("; packing needs %s more before it can free space", syntax.CompactSize(e.PackingLacks))
	}
	switch {
	case e.Holder == "":
	case e.PackingLacks > 0:
		msg += fmt.Sprintf("; otherwise trim or delete topic %q, which loses those records", e.Holder)
	default:
		msg += fmt.Sprintf("; topic %q holds most of the space: if you can lose its records, trim or delete it", e.Holder)
	}
	return msg
}
