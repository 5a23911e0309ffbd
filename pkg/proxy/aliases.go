package proxy

import "github.com/logd-io/logd/internal/wire/record"

// These aliases let a program name the internal types in [NodeStatus].
type (
	// Position is a record's number in the whole log.
	Position = record.Position
	// Offset is a record's number in its partition.
	Offset = record.Offset
)
