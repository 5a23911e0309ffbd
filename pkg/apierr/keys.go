package apierr

import (
	"encoding/base64"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maxShownKey is how many bytes of a record's key an error carries. Statuses travel in headers, which have a size limit.
const maxShownKey = 256

// KeyConflict refuses an append whose condition on a key does not hold. Its reason is CONFLICT.
type KeyConflict struct {
	Topic    string
	TopicID  uint64
	Key      string // a client gets at most its first 256 bytes
	Exists   bool
	Offset   uint64 // of the key's newest record, if it exists
	IsErased bool   // the newest record is known to be a placeholder

	// HasPartition says that the condition has covered several partitions. Partition then has the record, and TopicID is its id.
	HasPartition bool
	Partition    uint32
}

func (e KeyConflict) Error() string {
	if !e.Exists && !e.IsErased {
		return fmt.Sprintf("the condition failed: key %.64q does not exist in topic %q", e.Key, e.Topic)
	}
	text := fmt.Sprintf("the condition failed: the newest record of key %.64q in topic %q has offset %d", e.Key, e.Topic, e.Offset)
	if e.HasPartition {
		text += fmt.Sprintf(" in partition %d", e.Partition)
	}
	if e.IsErased {
		text += ", and is erased"
	}
	return text
}

// GRPCStatus returns e as a gRPC status.
func (e KeyConflict) GRPCStatus() *status.Status {
	metadata := map[string]string{KeyTopic: e.Topic, KeyRecordKey: base64.StdEncoding.EncodeToString([]byte(e.Key[:min(len(e.Key), maxShownKey)]))}
	metadata[KeyTopicID] = num(e.TopicID)
	if e.Exists {
		metadata[KeyOffset] = num(e.Offset)
	}
	if e.IsErased {
		metadata[KeyErased] = "true"
	}
	if e.HasPartition {
		metadata[KeyPartition] = num(uint64(e.Partition))
	}
	return build(codes.FailedPrecondition, ReasonConflict, e.Error(), metadata)
}

// KeyNotFound says that a key has no record, or is deleted.
type KeyNotFound struct{ Topic string }

func (e KeyNotFound) Error() string { return fmt.Sprintf("key not found in topic %q", e.Topic) }

// GRPCStatus returns e as a gRPC status.
func (e KeyNotFound) GRPCStatus() *status.Status {
	return build(codes.NotFound, ReasonKeyNotFound, e.Error(), map[string]string{KeyTopic: e.Topic})
}

// KeysDisabled refuses a condition or a deletion in a topic without keys, and any write by key to a missing topic.
type KeysDisabled struct {
	Topic     string
	IsMissing bool // the topic does not exist
}

func (e KeysDisabled) Error() string {
	if e.IsMissing {
		return fmt.Sprintf("writes by key, lookups, conditions and deletions need a topic with keys, and %q does not exist: run logd topic create -keys history %s", e.Topic, topicArg(e.Topic))
	}
	return fmt.Sprintf("lookups, conditions and deletions need a topic with keys: run logd topic set -keys history %s, which keeps all its records", topicArg(e.Topic))
}

// GRPCStatus returns e as a gRPC status.
func (e KeysDisabled) GRPCStatus() *status.Status {
	metadata := map[string]string{KeyTopic: e.Topic}
	if e.IsMissing {
		metadata[KeyMissing] = "topic"
	}
	return build(codes.FailedPrecondition, ReasonKeysDisabled, e.Error(), metadata)
}

// Compacted refuses the read of a single record that compaction has removed.
type Compacted struct {
	Topic        string
	Offset, Next uint64 // Next is where to continue
}

func (e Compacted) Error() string {
	return fmt.Sprintf("compaction or an aborted transaction has removed offset %d of topic %q; continue at %d", e.Offset, e.Topic, e.Next)
}

// GRPCStatus returns e as a gRPC status.
func (e Compacted) GRPCStatus() *status.Status {
	return build(codes.NotFound, ReasonCompacted, e.Error(), map[string]string{KeyTopic: e.Topic, KeyOffset: num(e.Offset), KeyNext: num(e.Next)})
}

// TombstonesMissed stops a reader at Offset, because tombstones that it has not read have expired.
type TombstonesMissed struct {
	Topic  string
	Offset uint64
	// IsRestored gives another cause: a restore of the topic has undone records that the cursor may have read.
	IsRestored bool
}

func (e TombstonesMissed) Error() string {
	if e.IsRestored {
		return fmt.Sprintf("a restore of topic %q has undone records that this cursor may have read: if you keep a copy of the keys, discard it "+
			"and rewind the cursor to the earliest record; otherwise rewind it to offset %d, where it stands", e.Topic, e.Offset)
	}
	return fmt.Sprintf("tombstones of topic %q after offset %d have expired unread: discard what you have read, and start from the beginning; "+
		"a higher tombstone_age gives readers more time", e.Topic, e.Offset)
}

// GRPCStatus returns e as a gRPC status.
func (e TombstonesMissed) GRPCStatus() *status.Status {
	metadata := map[string]string{KeyTopic: e.Topic, KeyOffset: num(e.Offset)}
	if e.IsRestored {
		metadata[KeyWhy] = whyReplaced
	}
	return build(codes.FailedPrecondition, ReasonTombstonesMissed, e.Error(), metadata)
}

// keysErr is Err for the errors of this file, and nil for others.
func (i Info) keysErr() error {
	topic := i.Metadata[KeyTopic]
	offset, hasOffset := i.Uint(KeyOffset)
	switch encoded, hasKey := i.Metadata[KeyRecordKey]; {
	case i.Reason == ReasonConflict && hasKey:
		key, _ := base64.StdEncoding.DecodeString(encoded)
		id, _ := i.Uint(KeyTopicID)
		partition, hasPartition := i.Uint(KeyPartition)
		return KeyConflict{
			Topic: topic, TopicID: id, Key: string(key), Exists: hasOffset, Offset: offset, IsErased: i.Metadata[KeyErased] != "",
			HasPartition: hasPartition, Partition: uint32(partition),
		}
	case i.Reason == ReasonKeyNotFound:
		return KeyNotFound{Topic: topic}
	case i.Reason == ReasonKeysDisabled:
		return KeysDisabled{Topic: topic, IsMissing: i.Metadata[KeyMissing] != ""}
	case i.Reason == ReasonCompacted:
		next, _ := i.Uint(KeyNext)
		return Compacted{Topic: topic, Offset: offset, Next: next}
	case i.Reason == ReasonTombstonesMissed:
		return TombstonesMissed{Topic: topic, Offset: offset, IsRestored: i.Metadata[KeyWhy] == whyReplaced}
	}
	return nil
}
