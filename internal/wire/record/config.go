package record

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// TopicConfig holds the properties that a user sets for a topic. Packages pass it whole. The zero value of a field is
// its default.
type TopicConfig struct {
	RetainAge      time.Duration // the retention period; 0: none of its own
	RetainSize     int64         // the most bytes of records to keep, before compression; 0: no limit of its own
	KeepUnfinished bool          // retention deletes no job that a queue has yet to finish
	Keys           KeyMode
	TombstoneAge   time.Duration // how long a tombstone outlasts the records that it deletes; 0: a day
	AppendOnly     bool          // records leave only by RetainAge or an erasure, and name their writer
	Partitions     uint32        // 0 for one, and never 1. All partitions of a topic have the same TopicConfig
	CompactionLag  time.Duration // compaction spares younger records, except for an erasure
	Compression    Compression   // applies to new records, and decides nothing about which are kept
}

// TopicFields selects fields of a TopicConfig. An update names the fields that it sets, so that concurrent updates of
// different fields do not undo each other.
type TopicFields uint16

// The bits of TopicFields.
const (
	SetsRetainAge TopicFields = 1 << iota
	SetsRetainSize
	SetsKeepUnfinished
	SetsKeys
	SetsTombstoneAge
	SetsAppendOnly
	SetsPartitions
	SetsCompactionLag
	SetsCompression

	// KnownTopicFields selects every field.
	KnownTopicFields TopicFields = 1<<iota - 1
	// AllTopicFields selects the fields of format 4. It has no later ones, so that a program which passes it does not reset a
	// property that it has never heard of.
	AllTopicFields TopicFields = SetsCompactionLag<<1 - 1
)

var topicFieldNames = [...]string{
	"retain_age", "retain_size", "keep_unfinished", "keys", "tombstone_age", "append_only", "partitions", "compaction_lag", "compression",
}

// String names the fields as a topic block does.
func (f TopicFields) String() string {
	var names []string
	for i, name := range topicFieldNames {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " and ")
}

// With returns c with the selected fields of update.
func (c TopicConfig) With(update TopicConfig, fields TopicFields) TopicConfig {
	if fields&SetsRetainAge != 0 {
		c.RetainAge = update.RetainAge
	}
	if fields&SetsRetainSize != 0 {
		c.RetainSize = update.RetainSize
	}
	if fields&SetsKeepUnfinished != 0 {
		c.KeepUnfinished = update.KeepUnfinished
	}
	if fields&SetsKeys != 0 {
		c.Keys = update.Keys
	}
	if fields&SetsTombstoneAge != 0 {
		c.TombstoneAge = update.TombstoneAge
	}
	if fields&SetsAppendOnly != 0 {
		c.AppendOnly = update.AppendOnly
	}
	if fields&SetsPartitions != 0 {
		c.Partitions = update.Partitions
	}
	if fields&SetsCompactionLag != 0 {
		c.CompactionLag = update.CompactionLag
	}
	if fields&SetsCompression != 0 {
		c.Compression = update.Compression
	}
	return c
}

// Diff returns the fields in which c and other differ.
func (c TopicConfig) Diff(other TopicConfig) (fields TopicFields) {
	for field := TopicFields(1); field&KnownTopicFields != 0; field <<= 1 {
		if c.With(other, field) != c {
			fields |= field
		}
	}
	return fields
}

// NonZero returns the fields that differ from their defaults.
func (c TopicConfig) NonZero() TopicFields { return c.Diff(TopicConfig{}) }

// Check returns an *InvalidError unless a topic can have this configuration.
func (c TopicConfig) Check() error {
	if c.RetainAge < 0 {
		return &InvalidError{Field: "retain_seconds", Why: "the retention period must not be negative"}
	}
	if c.RetainSize < 0 {
		return &InvalidError{Field: "retain_bytes", Why: "the retained size must not be negative"}
	}
	if c.TombstoneAge < 0 {
		return &InvalidError{Field: "tombstone_seconds", Why: "the age must not be negative"}
	}
	if c.CompactionLag < 0 {
		return &InvalidError{Field: "compaction_lag_seconds", Why: "the lag must not be negative"}
	}
	if c.Partitions > MaxPartitions {
		return &InvalidError{Field: "partitions", Why: fmt.Sprintf("must be from 1 to %d, not %d", MaxPartitions, c.Partitions)}
	}
	if _, err := ParseCompression(c.Compression.String()); err != nil {
		return err
	}
	_, err := ParseKeyMode(c.Keys.String())
	return err
}

// CheckWhole is Check for a configuration with all its fields, unlike that of an update.
func (c TopicConfig) CheckWhole() error {
	if c.KeepUnfinished && c.RetainSize == 0 {
		return &InvalidError{Field: "keep_unfinished", Why: "it needs a retain_size, like 10GiB, so that an abandoned queue cannot fill the disk"}
	}
	if c.KeepUnfinished && c.Keys == KeysNewest {
		return &InvalidError{Field: "keys", Why: `a topic with "newest" has no queues, so it cannot have keep_unfinished; use "history"`}
	}
	if c.AppendOnly && c.RetainSize > 0 {
		return &InvalidError{Field: "append_only", Why: "a retain_size would let any writer push old records out; set the size to 0, and use a retain_age"}
	}
	if c.AppendOnly && c.Keys == KeysNewest {
		return &InvalidError{Field: "append_only", Why: `keys "newest" would let any writer replace records; use "history"`}
	}
	if c.AppendOnly && c.IsPartitioned() {
		return &InvalidError{Field: "append_only", Why: fmt.Sprintf("an append-only topic has one order, so it cannot have %d partitions; use another topic", c.Partitions)}
	}
	return c.Check()
}

// PartitionsField returns the value of TopicConfig.Partitions for a count.
func PartitionsField(count uint32) uint32 {
	if count == 1 {
		return 0
	}
	return count
}

// PartitionCount returns how many partitions the topic has.
func (c TopicConfig) PartitionCount() int { return max(int(c.Partitions), 1) }

// IsPartitioned reports whether the topic has several partitions.
func (c TopicConfig) IsPartitioned() bool { return c.Partitions > 1 }

// RaisedBy returns the fields of other that only make a topic with c keep more.
func (c TopicConfig) RaisedBy(other TopicConfig) (fields TopicFields) {
	if c.RetainAge > 0 && other.RetainAge > c.RetainAge {
		fields |= SetsRetainAge
	}
	if c.RetainSize > 0 && other.RetainSize > c.RetainSize {
		fields |= SetsRetainSize
	}
	if c.RetainSize > 0 && other.KeepUnfinished && !c.KeepUnfinished {
		fields |= SetsKeepUnfinished
	}
	if c.Keys == KeysNewest && other.Keys == KeysHistory {
		fields |= SetsKeys
	}
	if c.Keys != NoKeys && other.TombstoneAge > c.EffectiveTombstoneAge() {
		fields |= SetsTombstoneAge
	}
	if other.CompactionLag > c.CompactionLag {
		fields |= SetsCompactionLag
	}
	return fields
}

// HasOwnRetention reports whether the topic is exempt from the cluster's retention.
func (c TopicConfig) HasOwnRetention() bool {
	return c.RetainAge > 0 || c.RetainSize > 0 || c.Keys != NoKeys || c.AppendOnly
}

// EffectiveTombstoneAge returns TombstoneAge, or its default.
func (c TopicConfig) EffectiveTombstoneAge() time.Duration {
	return cmp.Or(c.TombstoneAge, 24*time.Hour)
}

func (c TopicConfig) String() string {
	text := "age " + c.RetainAge.String()
	if c.RetainSize > 0 {
		text += fmt.Sprintf(", size %d", c.RetainSize)
	}
	if c.KeepUnfinished {
		text += ", keep unfinished"
	}
	if c.Keys != NoKeys {
		text += ", keys " + c.Keys.String()
	}
	if c.TombstoneAge > 0 {
		text += ", tombstone age " + c.TombstoneAge.String()
	}
	if c.AppendOnly {
		text += ", append-only"
	}
	if c.Partitions > 0 {
		text += fmt.Sprintf(", %d partitions", c.Partitions)
	}
	if c.CompactionLag > 0 {
		text += ", compaction lag " + c.CompactionLag.String()
	}
	if c.Compression != NoCompression {
		text += ", compression " + c.Compression.String()
	}
	return text
}

// LogPairs appends the selected properties to the keys and values of a log line.
func (c TopicConfig) LogPairs(fields TopicFields, pairs ...any) []any {
	values := []any{
		c.RetainAge, c.RetainSize, c.KeepUnfinished, c.Keys.String(), c.TombstoneAge, c.AppendOnly, c.PartitionCount(), c.CompactionLag,
		c.Compression.String(),
	}
	for i, value := range values {
		if fields&(1<<i) != 0 {
			pairs = append(pairs, topicFieldNames[i], value)
		}
	}
	return pairs
}

// The bounds of a QueueConfig.
const (
	MinLease     = 100 * time.Millisecond
	MaxLease     = 12 * time.Hour
	MaxOpen      = 100_000
	MaxRateLimit = 1_000_000_000
	MaxCron      = 512 // bytes of an expression
	MaxCronZone  = 64  // bytes of a zone's name
)

// DefaultRatePeriod is what a RatePeriod of 0 stands for.
const DefaultRatePeriod = time.Second

// QueueConfig holds the properties that a user sets for a queue. Packages pass it whole.
type QueueConfig struct {
	Lease         time.Duration
	MaxAttempts   uint8
	MaxOpen       uint32 // how many jobs may be leased; clients call it max_in_flight
	ByKey, Paused bool

	// Format 2 has none of the following. Zero stands for the default; see Effective.
	Backoff, MaxBackoff time.Duration // the first and the longest delay of a retry
	MaxBlocked          uint32        // how many jobs may wait for their keys
	DeadAge             time.Duration // how long the queue keeps a dead job

	// Format 4 adds the following.
	RateLimit  uint32 // how many leases may begin in a RatePeriod; 0: no limit
	RatePeriod time.Duration
	Cron       string // when the leader appends a periodic job; "": never
	CronZone   string // "": UTC

	// Format 5 adds the following.
	Unique      bool   // a key takes a new job once its job is finished, dead or cancelled
	SkipOverlap bool   // a tick waits until the job of the tick before it has ended
	RateBurst   uint32 // how many leases an idle queue saves up; 0: a second's worth, and at least one
}

// Effective returns c with the defaults in place of zeros.
func (c QueueConfig) Effective() QueueConfig {
	c.MaxBackoff = cmp.Or(c.MaxBackoff, max(c.Backoff, time.Hour))
	c.MaxBlocked = cmp.Or(c.MaxBlocked, 250_000)
	c.DeadAge = cmp.Or(c.DeadAge, 30*24*time.Hour)
	c.RatePeriod = cmp.Or(c.RatePeriod, DefaultRatePeriod)
	return c
}

// DefaultQueueConfig returns the configuration of a queue that its first receiver creates.
func DefaultQueueConfig() QueueConfig {
	return QueueConfig{Lease: 30 * time.Second, MaxAttempts: 5, MaxOpen: 500}
}

// QueueFields selects fields of a QueueConfig, as TopicFields does. Entries store these bits.
type QueueFields uint32

// The bits of QueueFields.
const (
	SetsLease QueueFields = 1 << iota
	SetsMaxAttempts
	SetsMaxOpen
	SetsByKey
	SetsPaused
	SetsBackoff
	SetsMaxBackoff
	SetsMaxBlocked
	SetsDeadAge
	SetsRateLimit
	SetsRatePeriod
	SetsCron
	SetsCronZone
	SetsUnique
	SetsSkipOverlap
	SetsRateBurst
)

// With returns c with the selected fields of update.
func (c QueueConfig) With(update QueueConfig, fields QueueFields) QueueConfig {
	if fields&SetsLease != 0 {
		c.Lease = update.Lease
	}
	if fields&SetsMaxAttempts != 0 {
		c.MaxAttempts = update.MaxAttempts
	}
	if fields&SetsMaxOpen != 0 {
		c.MaxOpen = update.MaxOpen
	}
	if fields&SetsByKey != 0 {
		c.ByKey = update.ByKey
	}
	if fields&SetsPaused != 0 {
		c.Paused = update.Paused
	}
	if fields&SetsBackoff != 0 {
		c.Backoff = update.Backoff
	}
	if fields&SetsMaxBackoff != 0 {
		c.MaxBackoff = update.MaxBackoff
	}
	if fields&SetsMaxBlocked != 0 {
		c.MaxBlocked = update.MaxBlocked
	}
	if fields&SetsDeadAge != 0 {
		c.DeadAge = update.DeadAge
	}
	if fields&SetsRateLimit != 0 {
		c.RateLimit = update.RateLimit
	}
	if fields&SetsRatePeriod != 0 {
		c.RatePeriod = update.RatePeriod
	}
	if fields&SetsCron != 0 {
		c.Cron = update.Cron
	}
	if fields&SetsCronZone != 0 {
		c.CronZone = update.CronZone
	}
	if fields&SetsUnique != 0 {
		c.Unique = update.Unique
	}
	if fields&SetsSkipOverlap != 0 {
		c.SkipOverlap = update.SkipOverlap
	}
	if fields&SetsRateBurst != 0 {
		c.RateBurst = update.RateBurst
	}
	return c
}

// Check returns an *InvalidError unless a queue can have this configuration. It does not parse Cron or CronZone: nodes
// call it on committed entries, and their parsers and zone data may differ.
func (c QueueConfig) Check() error {
	switch {
	case c.Lease < MinLease || c.Lease > MaxLease:
		return &InvalidError{Field: "lease_ms", Why: fmt.Sprintf("must be from 100ms to 12h, not %s", c.Lease)}
	case c.MaxAttempts == 0:
		return &InvalidError{Field: "max_attempts", Why: "must be from 1 to 255, not 0"}
	case c.MaxOpen == 0 || c.MaxOpen > MaxOpen:
		return &InvalidError{Field: "max_in_flight", Why: fmt.Sprintf("must be from 1 to %d, not %d", MaxOpen, c.MaxOpen)}
	case c.RateLimit > MaxRateLimit:
		return &InvalidError{Field: "rate_limit", Why: fmt.Sprintf("must be from 0 to %d jobs, like 100, not %d", MaxRateLimit, c.RateLimit)}
	case c.RatePeriod < 0 || c.RatePeriod > MaxDelay:
		return &InvalidError{Field: "rate_period_ms", Why: fmt.Sprintf("must be from 0 to 366 days, like 1m, not %s", c.RatePeriod)}
	case len(c.Cron) > MaxCron:
		return &InvalidError{Field: "cron", Why: fmt.Sprintf(`%.40q... exceeds the limit of %d bytes; an example is "30 2 * * *"`, c.Cron, MaxCron)}
	case len(c.CronZone) > MaxCronZone:
		return &InvalidError{Field: "cron_zone", Why: fmt.Sprintf(`%.40q... exceeds the limit of %d bytes; an example is "Europe/Berlin"`, c.CronZone, MaxCronZone)}
	}
	return cmp.Or(
		CheckDelay("backoff_ms", c.Backoff), CheckDelay("max_backoff_ms", c.MaxBackoff), CheckDelay("dead_age_ms", c.DeadAge),
		CheckRateBurst(c.RateBurst),
	)
}

// CheckRateBurst returns an *InvalidError unless a queue can have that RateBurst.
func CheckRateBurst(n uint32) error {
	if n > MaxRateLimit {
		return &InvalidError{Field: "rate_burst", Why: fmt.Sprintf("must be from 0 to %d jobs, like 1, not %d", MaxRateLimit, n)}
	}
	return nil
}

// CheckDelay returns an *InvalidError for the named field unless d is from 0 to MaxDelay.
func CheckDelay(field string, d time.Duration) error {
	if d < 0 || d > MaxDelay {
		return &InvalidError{Field: field, Why: fmt.Sprintf("must be from 0 to 366 days, not %s", d)}
	}
	return nil
}
