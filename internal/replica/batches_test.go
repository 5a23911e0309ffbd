package replica

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// Framed frames messages as producers do.
var Framed = testutil.Batch[string]

// WithRecords returns b as a legacy batch with b.Count records.
func WithRecords(b Batch, records []byte) Batch {
	b.Legacy, b.Parts = true, []record.Part{{Topic: record.DefaultTopic, Count: b.Count, Records: records}}
	return b
}

// WithKey returns a copy of b whose first part has the request id.
func WithKey(b Batch, key record.Key) Batch {
	b.Parts = slices.Clone(b.Parts)
	b.Parts[0].Key = key
	return b
}

// legacyEntry returns an entry with one record for the default topic.
func legacyEntry(value string) []byte {
	return entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Legacy: true, Count: 1, Timestamp: 1, Parts: LegacyBatch(1, Framed(value), 1).Parts})
}
