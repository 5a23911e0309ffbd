package kafkaconf

import (
	"strconv"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// Kafka stores a partition in segments, with each batch as its producer has compressed it. This file has what follows from that
// for the records that a topic keeps.

const (
	segmentBytes = "segment.bytes"
	segmentMs    = "segment.ms"

	defaultSegmentBytes = 1 << 30
	defaultSegmentMs    = 7 * 24 * 60 * 60 * 1000
)

// CountsPacked reports whether the topic's size stems from retention.bytes, and so counts records as the packs store them.
// Counted before compression, it would keep a fraction of what Kafka keeps.
func (t Topic) CountsPacked() bool {
	size, isGiven := numberIn(t.Pairs, retentionBytes)
	return isGiven && size >= 0 && t.Config.RetainSize == nativeSize(size)
}

// FollowWithSize is FollowWithFactor, but a native change of the size keeps the way in which that counts. Otherwise raising
// it could delete records. The state machine uses it from format 6 on.
func FollowWithSize(settings record.KafkaSettings, from, to record.TopicConfig) record.KafkaSettings {
	followed := FollowWithFactor(settings, from, to)
	if to.RetainSize == from.RetainSize || to.RetainSize < nativeSize(0) || !(Topic{from, settings}).CountsPacked() {
		return followed
	}
	p := parse(followed)
	p[retentionBytes] = strconv.FormatInt(to.RetainSize-nativeSize(0), 10)
	if withSize := addFactor(p.encode(), lineValue(settings, FactorSetting)); len(withSize) <= record.MaxKafkaSettings {
		return withSize
	}
	return followed
}

// ActiveSegment bounds the newest records of a partition, which Kafka does not compact. Kafka ends a segment only when a record
// arrives, so the last records of an idle partition stay however old they are.
type ActiveSegment struct {
	Bytes  int64         // it stores at most this much
	Span   time.Duration // its first record is at most this much older than its last
	MaxAge time.Duration // none of its records is older
}

// ActiveSegment returns what compaction must spare. ok is false unless the topic is compacted, and Kafka's clients have given it
// its policy or its segments.
func (t Topic) ActiveSegment() (_ ActiveSegment, ok bool) {
	_, hasBytes := numberIn(t.Pairs, segmentBytes)
	_, hasSpan := numberIn(t.Pairs, segmentMs)
	if t.Config.Keys != record.KeysNewest || !hasBytes && !hasSpan && !hasLine(t.Pairs, cleanupPolicy) {
		return ActiveSegment{}, false
	}
	millis := func(name string, fallback int64) time.Duration {
		return time.Duration(min(limitIn(t.Pairs, name, fallback), forever.Milliseconds())) * time.Millisecond
	}
	return ActiveSegment{
		Bytes: limitIn(t.Pairs, segmentBytes, defaultSegmentBytes), Span: millis(segmentMs, defaultSegmentMs), MaxAge: millis(maxCompactionMs, forever.Milliseconds()),
	}, true
}
