package entry

import (
	"encoding/binary"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// The configurations of format 2, in entries, checkpoints and backups. Durations are nanoseconds.
//
//	topic  retention period i64
//	queue  lease i64 | max attempts u8 | max open u32 | flags u8 (1: by key, 2: paused)
const (
	TopicConfigSize = 8
	queueConfigSize = 8 + 1 + 4 + 1

	// storedTopicFields are the fields that an update of a topic sets. Its entry has no space for a selection.
	storedTopicFields = record.SetsRetainAge
	// LegacyQueueFields are the fields of a queue's configuration that format 2 has.
	LegacyQueueFields = record.SetsBackoff - 1
	maxLegacyOpen     = 10_000
)

// IsLegacyQueueConfig reports whether format 2 can store c.
func IsLegacyQueueConfig(c record.QueueConfig) bool {
	return c == record.QueueConfig{}.With(c, LegacyQueueFields) && c.MaxOpen <= maxLegacyOpen
}

// AppendTopicConfig appends the stored form of c.
func AppendTopicConfig(b []byte, c record.TopicConfig) []byte {
	return AppendU64(b, uint64(c.RetainAge))
}

// TopicConfig returns what AppendTopicConfig wrote. The caller checks it.
func (f *Fields) TopicConfig() record.TopicConfig {
	return record.TopicConfig{RetainAge: time.Duration(f.U64())}
}

func appendQueueConfig(b []byte, c record.QueueConfig) []byte {
	b = binary.LittleEndian.AppendUint32(append(AppendU64(b, uint64(c.Lease)), c.MaxAttempts), c.MaxOpen)
	return append(b, flagIf(c.ByKey, 1)|flagIf(c.Paused, 2))
}

func (f *Fields) queueConfig() record.QueueConfig {
	c := record.QueueConfig{Lease: time.Duration(f.U64()), MaxAttempts: f.U8(), MaxOpen: f.U32()}
	flags := f.U8()
	c.ByKey = flags&1 != 0
	c.Paused = flags&2 != 0
	return c
}

// Append appends the limits in the encoding of format 2.
func (l Limits) Append(dst []byte) []byte {
	le := binary.LittleEndian
	return append(le.AppendUint32(le.AppendUint32(dst, l.Max), l.PerMinute), flagIf(l.NoCreate, 1))
}

// Limits returns what Limits.Append wrote.
func (f *Fields) Limits() Limits {
	return Limits{Max: f.U32(), PerMinute: f.U32(), NoCreate: f.U8() != 0}
}

// SetLimits is SetFormat for format 2. Only old logs have this entry.
func SetLimits(l Limits) []byte { return l.Append([]byte{kindControl, controlLimits}) }

// LegacyTopicConfig returns the part of c that format 2 can store.
func LegacyTopicConfig(c record.TopicConfig) record.TopicConfig {
	return record.TopicConfig{}.With(c, storedTopicFields)
}
