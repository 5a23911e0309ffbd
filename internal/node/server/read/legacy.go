package read

import (
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// RefuseOldReader returns the error for a program that predates keys. It would take a tombstone for an empty value, and a
// hole for corruption. The error is INVALID, since released proxies pass that on without a retry.
func RefuseOldReader(topic string, at record.Offset) error {
	return apierr.Invalid{Field: "topic", Why: fmt.Sprintf("offset %d of topic %q is a tombstone or is compacted, "+
		"and this proxy or backup program is too old for that; upgrade it to the nodes' version", at, topic)}
}

// plainPrefix returns the records before the first hole or tombstone.
func plainPrefix(batches []record.Batch) []record.Batch {
	for i, b := range batches {
		count := uint32(0)
		rest := b.Records
		for ; len(rest) > 0; count++ {
			rec, after, _ := record.Cut(rest)
			if record.IsTombstone(rec) {
				break
			}
			rest = after
		}
		switch {
		case count == 0:
			return batches[:i]
		case count < b.Count:
			b.Count = count
			b.Records = b.Records[:len(b.Records)-len(rest)]
			return append(batches[:i], b)
		}
	}
	return batches
}
