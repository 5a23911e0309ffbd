package replica

import "github.com/logd-io/logd/internal/wire/record"

// LegacyBatch returns a batch with one part for the default topic, in the layout that needs no topics.
func LegacyBatch(count uint32, records []byte, timestamp int64) Batch {
	return Batch{
		Legacy: true, Count: count, Timestamp: timestamp,
		Parts: []record.Part{{Topic: record.DefaultTopic, Count: count, Records: records}},
	}
}
