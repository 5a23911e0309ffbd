package packer

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// Kafka never compacts a partition's active segment, and applications rely on that. A schema registry, for example, finds the
// highest id that it has given out in a record that a tombstone has just deleted.

// activeFrom returns the first offset of t that Kafka could have in its active segment. Only an erasure compacts beyond it.
func (l *leader) activeFrom(v *catalog.View, t *catalog.Topic, s kafkaconf.ActiveSegment) (record.Offset, error) {
	byTime, err := l.firstAfter(t, activeSince(s, time.Unix(0, t.LastWrite), l.Guarded.Read().Cutoff))
	if err != nil || l.Usage().Topics[t.ID] <= s.Bytes {
		return byTime, err
	}
	// Records in the log do not count, since their compressed size is not known yet.
	position, _ := l.packs.FloorWithin(v.Runs, t.ID, t.Floor, s.Bytes)
	bySize, err := l.Catalog.Records.OffsetFrom(t.NoWait(), position)
	return max(byTime, bySize), err
}

// activeSince returns the earliest append time in an active segment. cutoff returns the time at which records have an age.
//
// The result moves in steps. In a busy partition, another pass would otherwise be due at every moment.
func activeSince(s kafkaconf.ActiveSegment, lastWrite time.Time, cutoff func(age time.Duration) time.Time) time.Time {
	// A time that precedes 1970 by too much would wrap in Unix nanoseconds.
	inSteps := func(at time.Time, age time.Duration) time.Time {
		return slices.MaxFunc([]time.Time{at.Truncate(lagPause(age)), time.Unix(0, 0)}, time.Time.Compare)
	}
	// The last record may have a stamp from the future.
	first := slices.MinFunc([]time.Time{lastWrite.Add(-s.Span), cutoff(s.Span)}, time.Time.Compare)
	return slices.MaxFunc([]time.Time{inSteps(first, s.Span), inSteps(cutoff(s.MaxAge), s.MaxAge)}, time.Time.Compare)
}
