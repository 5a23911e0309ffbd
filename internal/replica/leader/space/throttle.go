package space

import "github.com/logd-io/logd/internal/wire/record"

// partOverhead is about what a part takes in the log besides its records.
const partOverhead = 64

// ThrottledBytes returns the size by which parts count while producers are slowed because packing is behind. Deletions
// do not count, since they free space.
func ThrottledBytes(parts []record.Part) (bytes int) {
	for i := range parts {
		if !onlyDeletes(parts[i].Records) {
			bytes += len(parts[i].Records) + partOverhead
		}
	}
	return bytes
}

// onlyDeletes reports whether each stored record deletes its key: as a tombstone, or with Kafka's null value.
func onlyDeletes(records []byte) bool {
	for len(records) > 0 {
		rec, rest, _ := record.Cut(records)
		if !record.IsTombstone(rec) && !record.NullsIn(records[:len(records)-len(rest)]).HasDeletion {
			return false
		}
		records = rest
	}
	return true
}
