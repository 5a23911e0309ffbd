package record

import (
	"strconv"
	"strings"
)

// Place names a record of a whole topic. People write it as partition:offset, like 2:120.
type Place struct {
	Partition int
	Offset    Offset
}

// ParsePlace returns the place that a text like 2:120 names.
func ParsePlace(text string) (_ Place, ok bool) {
	before, after, _ := strings.Cut(text, ":")
	partition, partitionErr := strconv.ParseUint(before, 10, 16)
	offset, offsetErr := strconv.ParseUint(after, 10, 64)
	return Place{int(partition), Offset(offset)}, partitionErr == nil && offsetErr == nil
}
