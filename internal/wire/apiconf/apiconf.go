// Package apiconf converts the configurations of topics and queues to and from the fields of gRPC messages.
// It refuses a number that its type cannot hold. The Check methods of the configurations check the ranges.
package apiconf

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// maxRetainSeconds is a hundred years.
const maxRetainSeconds = 100 * 365 * 24 * 60 * 60

// ProducersFields are the properties with which a topic can be created without the permission to manage it. All others decide
// which records are deleted.
const ProducersFields = record.SetsPartitions | record.SetsCompression

// ClientMessage is a message of log.v1 with a topic's configuration.
type ClientMessage interface {
	GetRetainSeconds() uint64
	GetRetainBytes() uint64
	GetKeys() logv1.KeyMode
	GetTombstoneSeconds() uint64
	GetCompactionLagSeconds() uint64
	GetKeepUnfinished() bool
	GetAppendOnly() bool
	GetPartitions() uint32
	GetCompression() logv1.Compression
}

// FromTopic returns the configuration in a message that a node has sent or accepted.
func FromTopic(m ClientMessage) record.TopicConfig {
	return record.TopicConfig{
		RetainAge: time.Duration(m.GetRetainSeconds()) * time.Second, RetainSize: int64(m.GetRetainBytes()), KeepUnfinished: m.GetKeepUnfinished(),
		Keys: record.KeyMode(m.GetKeys()), TombstoneAge: time.Duration(m.GetTombstoneSeconds()) * time.Second, AppendOnly: m.GetAppendOnly(),
		Partitions: record.PartitionsField(m.GetPartitions()), CompactionLag: time.Duration(m.GetCompactionLagSeconds()) * time.Second,
		Compression: record.Compression(m.GetCompression()),
	}
}

// FromRequest returns the configuration that a client asks for.
func FromRequest(m ClientMessage) (record.TopicConfig, error) {
	// A huge number of seconds would wrap in a Duration, and could become a short period that deletes records.
	if seconds := m.GetRetainSeconds(); seconds > maxRetainSeconds {
		return record.TopicConfig{}, apierr.Invalid{Field: "retain_seconds", Why: fmt.Sprintf("%d seconds exceed the longest retention period, 100 years", seconds)}
	}
	if size := m.GetRetainBytes(); size > math.MaxInt64 {
		return record.TopicConfig{}, apierr.Invalid{Field: "retain_bytes", Why: fmt.Sprintf("%d exceeds the largest size, 2^63-1; give 0 for no limit", size)}
	}
	if seconds := m.GetTombstoneSeconds(); seconds > maxRetainSeconds {
		return record.TopicConfig{}, apierr.Invalid{Field: "tombstone_seconds", Why: fmt.Sprintf("%d seconds exceed the limit of 100 years", seconds)}
	}
	if seconds := m.GetCompactionLagSeconds(); seconds > maxRetainSeconds {
		return record.TopicConfig{}, apierr.Invalid{Field: "compaction_lag_seconds", Why: fmt.Sprintf("%d seconds exceed the limit of 100 years", seconds)}
	}
	if mode := m.GetKeys(); uint32(mode) > uint32(record.KeysNewest) {
		return record.TopicConfig{}, apierr.Invalid{Field: "keys", Why: fmt.Sprintf("this version knows no mode %d", mode)}
	}
	if compression := m.GetCompression(); uint32(compression) > uint32(record.Zstd) {
		return record.TopicConfig{}, apierr.Invalid{Field: "compression", Why: fmt.Sprintf("this version knows no compression %d; use COMPRESSION_ZSTD", compression)}
	}
	return FromTopic(m), nil
}

// TopicFields returns the fields that a request sets.
func TopicFields(req *logv1.SetTopicRequest) record.TopicFields {
	return ifSet(req.RetainSeconds, record.SetsRetainAge) | ifSet(req.RetainBytes, record.SetsRetainSize) |
		ifSet(req.KeepUnfinished, record.SetsKeepUnfinished) | ifSet(req.Keys, record.SetsKeys) | ifSet(req.TombstoneSeconds, record.SetsTombstoneAge) |
		ifSet(req.AppendOnly, record.SetsAppendOnly) | ifSet(req.Partitions, record.SetsPartitions) | ifSet(req.CompactionLagSeconds, record.SetsCompactionLag) |
		ifSet(req.Compression, record.SetsCompression)
}

// CreateRequest returns the request that creates a topic with the settings of req.
func CreateRequest(req *logv1.SetTopicRequest) *logv1.CreateTopicRequest {
	return copyByName(&logv1.CreateTopicRequest{}, req)
}

// Topic puts c into m, and returns m.
func Topic(c record.TopicConfig, m *logv1.Topic) *logv1.Topic {
	// Round up, since 0 would say that the topic has no period of its own.
	m.RetainSeconds = uint64((c.RetainAge + time.Second - 1) / time.Second)
	m.RetainBytes = uint64(c.RetainSize)
	m.KeepUnfinished = c.KeepUnfinished
	m.Keys = logv1.KeyMode(c.Keys)
	m.TombstoneSeconds = uint64((c.TombstoneAge + time.Second - 1) / time.Second)
	m.CompactionLagSeconds = uint64((c.CompactionLag + time.Second - 1) / time.Second)
	m.AppendOnly = c.AppendOnly
	m.Partitions = c.Partitions
	m.Compression = logv1.Compression(c.Compression)
	return m
}

// FromQueueSettings returns the configuration that a client asks for, and the fields that it sets. s may be nil.
func FromQueueSettings(s *logv1.QueueSettings) (c record.QueueConfig, _ record.QueueFields, _ error) {
	if s == nil {
		return c, 0, nil
	}
	if n := s.GetMaxAttempts(); n > math.MaxUint8 {
		return c, 0, apierr.Invalid{Field: "max_attempts", Why: fmt.Sprintf("must be from 1 to 255, not %d", n)}
	}
	backoff, backoffErr := record.DelayOf("backoff_ms", s.GetBackoffMs())
	maxBackoff, maxErr := record.DelayOf("max_backoff_ms", s.GetMaxBackoffMs())
	deadAge, ageErr := record.DelayOf("dead_age_ms", s.GetDeadAgeMs())
	ratePeriod, periodErr := record.DelayOf("rate_period_ms", s.GetRatePeriodMs())
	if err := cmp.Or(record.CheckRateBurst(s.GetRateBurst()), backoffErr, maxErr, ageErr, periodErr); err != nil {
		return c, 0, err
	}
	if ratePeriod == record.DefaultRatePeriod {
		// Clients send back the settings that they have read, and format 3 can store only the zero.
		ratePeriod = 0
	}
	c = record.QueueConfig{
		Lease: time.Duration(s.GetLeaseMs()) * time.Millisecond, MaxAttempts: uint8(s.GetMaxAttempts()), MaxOpen: s.GetMaxInFlight(),
		ByKey: s.GetByKey(), Paused: s.GetPaused(), Backoff: backoff, MaxBackoff: maxBackoff, MaxBlocked: s.GetMaxBlocked(), DeadAge: deadAge,
		RateLimit: s.GetRateLimit(), RatePeriod: ratePeriod, Cron: s.GetCron(), CronZone: s.GetCronZone(),
		Unique: s.GetUnique(), SkipOverlap: s.GetSkipOverlap(), RateBurst: s.GetRateBurst(),
	}
	return c, ifSet(s.LeaseMs, record.SetsLease) | ifSet(s.MaxAttempts, record.SetsMaxAttempts) | ifSet(s.MaxInFlight, record.SetsMaxOpen) |
		ifSet(s.ByKey, record.SetsByKey) | ifSet(s.Paused, record.SetsPaused) | ifSet(s.BackoffMs, record.SetsBackoff) |
		ifSet(s.MaxBackoffMs, record.SetsMaxBackoff) | ifSet(s.MaxBlocked, record.SetsMaxBlocked) | ifSet(s.DeadAgeMs, record.SetsDeadAge) |
		ifSet(s.RateLimit, record.SetsRateLimit) | ifSet(s.RatePeriodMs, record.SetsRatePeriod) |
		ifSet(s.Cron, record.SetsCron) | ifSet(s.CronZone, record.SetsCronZone) |
		ifSet(s.Unique, record.SetsUnique) | ifSet(s.SkipOverlap, record.SetsSkipOverlap) | ifSet(s.RateBurst, record.SetsRateBurst), nil
}

// QueueSettings returns c as a message in which all fields are set, to the values in effect.
func QueueSettings(c record.QueueConfig) *logv1.QueueSettings {
	c = c.Effective()
	return &logv1.QueueSettings{
		LeaseMs: new(uint32(c.Lease.Milliseconds())), MaxAttempts: new(uint32(c.MaxAttempts)), MaxInFlight: new(c.MaxOpen),
		ByKey: new(c.ByKey), Paused: new(c.Paused), BackoffMs: new(uint64(c.Backoff.Milliseconds())),
		MaxBackoffMs: new(uint64(c.MaxBackoff.Milliseconds())), MaxBlocked: new(c.MaxBlocked), DeadAgeMs: new(uint64(c.DeadAge.Milliseconds())),
		RateLimit: new(c.RateLimit), RatePeriodMs: new(uint64(c.RatePeriod.Milliseconds())), Cron: new(c.Cron), CronZone: new(c.CronZone),
		Unique: new(c.Unique), SkipOverlap: new(c.SkipOverlap), RateBurst: new(c.RateBurst),
	}
}

// copyByName sets each field of to that from has set under the same name, and returns to. The messages with a topic's settings
// differ in their field numbers, but agree in names and types.
func copyByName[M proto.Message](to M, from proto.Message) M {
	target := to.ProtoReflect()
	for field, value := range from.ProtoReflect().Range {
		if same := target.Descriptor().Fields().ByName(field.Name()); same != nil {
			target.Set(same, value)
		}
	}
	return to
}

func ifSet[Value uint32 | uint64 | bool | string | logv1.KeyMode | logv1.Compression, Fields ~uint16 | ~uint32](optional *Value, field Fields) Fields {
	if optional == nil {
		return 0
	}
	return field
}
