package catalog

import (
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
)

// OffsetOfPartition returns the offset of t out of those of a preview. For a whole topic, they go by the numbers of its partitions.
// One that was added since the preview gets 0, so it loses nothing. An offset beyond t gives a *commitlog.OutOfRangeError.
func (c *Catalog) OffsetOfPartition(t Topic, offsets []uint64, isWhole bool) (record.Offset, error) {
	base, partition, _ := record.SplitPartition(t.Name)
	count := c.Partitions(base)
	if !isWhole {
		partition = 0
		count = 1
	}
	switch {
	case len(offsets) > count:
		return 0, &record.InvalidError{Field: "offsets", Why: fmt.Sprintf("%d are too many; give one for each partition, of which the name covers %d", len(offsets), count)}
	case partition >= len(offsets):
		return 0, nil
	case offsets[partition] > uint64(t.Next):
		return 0, c.Records.OutOfRange(t, record.Offset(offsets[partition]))
	}
	return record.Offset(offsets[partition]), nil
}
