// Package kafkaconf maps Kafka's topic settings to logd's. A topic stores the pairs that Kafka's clients have given beside
// its native settings, and the pairs never contradict those. Retention and compaction go by the native ones. The pairs
// about segments, the size of records and timestamps have no native counterpart, and the leader applies them.
//
// The state machine calls Follow, so its rules and the definitions are part of the format.
package kafkaconf

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// forever is the longest native age. It stands for Kafka's -1, since an age of 0 means the cluster's limits.
const forever = 100 * 365 * 24 * time.Hour

// pairs holds normalized values by name.
type pairs map[string]string

// parse drops invalid lines, which only an edited backup can bring.
func parse(settings record.KafkaSettings) pairs {
	p := pairs{}
	for line := range strings.SplitSeq(string(settings), "\n") {
		name, value, _ := strings.Cut(line, "=")
		if d, ok := lookUp(name); ok {
			if value, err := d.normalize(value); err == nil {
				p[name] = value
			}
		}
	}
	return p
}

func (p pairs) encode() record.KafkaSettings {
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(p)) {
		lines.WriteString(name + "=" + p[name] + "\n")
	}
	return record.KafkaSettings(lines.String())
}

func (p pairs) number(name string) (n int64, ok bool) {
	n, err := strconv.ParseInt(p[name], 10, 64)
	return n, err == nil
}

// policy is a value of cleanup.policy.
type policy string

func (p policy) compacts() bool { return strings.Contains(string(p), "compact") }

func (p policy) deletes() bool { return strings.Contains(string(p), "delete") }

// policy returns the given policy, or else the one that c amounts to.
func (p pairs) policy(c record.TopicConfig) policy {
	switch given := p[cleanupPolicy]; {
	case given != "":
		return policy(given)
	case c.Keys != record.KeysNewest:
		return "delete"
	case c.RetainAge > 0 || c.RetainSize > 0:
		return "compact,delete"
	}
	return "compact"
}

// apply returns c under the policy.
func (p policy) apply(c record.TopicConfig) record.TopicConfig {
	if p.compacts() {
		c.Keys = record.KeysNewest
	} else if c.Keys == record.KeysNewest {
		c.Keys = record.KeysHistory // a topic never loses its keys
	}
	if !p.deletes() {
		c.RetainAge = 0
		c.RetainSize = 0
	}
	return c
}

// limit ties a pair with a number to its native setting.
type limit struct {
	name  string
	field record.TopicFields
}

var limits = []limit{
	{retentionMs, record.SetsRetainAge},
	{retentionBytes, record.SetsRetainSize},
	{tombstoneMs, record.SetsTombstoneAge},
	{minCompactionMs, record.SetsCompactionLag},
}

// native returns the native settings that the pairs with numbers stand for, whatever the policy.
func (p pairs) native() (c record.TopicConfig) {
	if ms, ok := p.number(retentionMs); ok {
		c.RetainAge = max(durationOf(ms), time.Second)
	}
	if size, ok := p.number(retentionBytes); ok && size >= 0 {
		c.RetainSize = nativeSize(size)
	}
	if ms, ok := p.number(tombstoneMs); ok {
		c.TombstoneAge = max(durationOf(ms), time.Second)
	}
	if ms, ok := p.number(minCompactionMs); ok {
		c.CompactionLag = durationOf(ms)
	}
	return c
}

// nativeSize returns the retain_size for a retention.bytes. Kafka keeps at least that size, and logd at most its own. Without room
// for a batch, a cut could take the start of the newest one.
func nativeSize(bytes int64) int64 {
	return min(bytes, math.MaxInt64-record.MaxKafkaBatch) + record.MaxKafkaBatch
}

// durationOf rounds up to the seconds that the native API shows, so that nothing goes earlier than in Kafka.
func durationOf(ms int64) time.Duration {
	if ms < 0 || ms > forever.Milliseconds() {
		return forever
	}
	return time.Duration((ms+999)/1000) * time.Second
}

// setLimits returns c with the selected fields of wanted, as far as they count under the policy.
func (p policy) setLimits(c, wanted record.TopicConfig, fields record.TopicFields) record.TopicConfig {
	if !p.deletes() {
		fields &^= record.SetsRetainAge | record.SetsRetainSize
	}
	if c.Keys == record.KeysHistory {
		// Kafka ignores these two without compaction. Here they delete tombstones and what those cover, so they may only rise.
		if wanted.EffectiveTombstoneAge() < c.EffectiveTombstoneAge() {
			fields &^= record.SetsTombstoneAge
		}
		if wanted.CompactionLag < c.CompactionLag {
			fields &^= record.SetsCompactionLag
		}
	}
	return c.With(wanted, fields)
}

// follow removes the pairs of the changed native settings, and those that contradict c.
func (p pairs) follow(c record.TopicConfig, changed record.TopicFields) {
	if p.policy(c).apply(c) != c {
		delete(p, cleanupPolicy)
	}
	// A retention.ms that had no effect under compact must not seem to apply once that policy is gone.
	wanted := p.native()
	for _, l := range limits {
		if changed&l.field != 0 || p.policy(c).setLimits(c, wanted, l.field) != c {
			delete(p, l.name)
		}
	}
	if changed&record.SetsCompression != 0 && p.compression() != c.Compression {
		delete(p, compressionType)
	}
}

// Follow returns the pairs that a topic keeps when a native call changes its configuration, by the rules of format 4.
func Follow(settings record.KafkaSettings, from, to record.TopicConfig) record.KafkaSettings {
	// An older mirror may have written this line into the log. Older nodes drop it, and all nodes must agree with them.
	kept := strings.Replace(string(FollowWithAppendTime(settings, from, to)), record.AppendTimeSetting, "", 1)
	return record.KafkaSettings(kept)
}

// FollowWithAppendTime is Follow, but keeps LogAppendTime. From format 5 on, a mirror's copy gets its pairs from it.
func FollowWithAppendTime(settings record.KafkaSettings, from, to record.TopicConfig) record.KafkaSettings {
	if settings == "" {
		return ""
	}
	p := parse(settings)
	p.follow(to, from.Diff(to))
	return p.encode()
}

// Topic holds both kinds of a topic's settings. The zero value is a new topic.
type Topic struct {
	Config record.TopicConfig
	Pairs  record.KafkaSettings
}

// pairs returns the pairs that agree with the native settings. A restore without ages may have brought others.
func (t Topic) pairs() pairs {
	p := parse(t.Pairs)
	p.follow(t.Config, 0)
	return p
}

// CanTrim reports whether the topic's cleanup.policy allows DeleteRecords.
func (t Topic) CanTrim() bool { return t.pairs().policy(t.Config).deletes() }
