package retention

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the second check of each deletion. A planner starts from a time or a size, and searches for a floor. A
// check starts from that floor, and looks up the age of the newest record below it, or measures what stays above it.
// Checks cache nothing. Keep them apart from the planners, so that one bug cannot mislead both, and delete records that
// are too young (I35).

// TooYoungError says that a planned deletion by age would take a record that has not reached the age.
type TooYoungError struct {
	Record        string // which one, for the operator
	Appended, Now time.Time
	Age           time.Duration
}

func (e *TooYoungError) Error() string {
	return fmt.Sprintf("%s was appended at %s, which is less than %v before %s",
		e.Record, e.Appended.UTC().Format(time.RFC3339Nano), e.Age, e.Now.UTC().Format(time.RFC3339Nano))
}

// CheckFloor returns nil if the newest record below a floor has reached the floor's age. The record may be of any topic,
// since any topic may get that age before the floor is applied.
func CheckFloor(c *catalog.Catalog, f entry.Floor, now time.Time) error {
	appended, exists, err := c.Records.AppendedBefore(f.Position)
	if err != nil || !exists || hasReached(appended, f.Age, now) {
		return err
	}
	return &TooYoungError{Record: fmt.Sprintf("the record before position %d", f.Position), Appended: time.Unix(0, appended), Now: now, Age: f.Age}
}

// CheckRecord returns nil if a record of t has reached an age, or if compaction has removed it.
func CheckRecord(c *catalog.Catalog, t catalog.Topic, offset record.Offset, age time.Duration, now time.Time) error {
	if newest := c.Records.TimeIfEvicted(t, offset); newest != 0 && hasReached(newest, age, now) {
		return nil // its whole chunk is old, so retention need not wait for the bucket
	}
	appended, holeEnd, err := c.Records.Probe(t, offset)
	if err != nil || holeEnd > 0 || hasReached(appended, age, now) {
		return err
	}
	return &TooYoungError{Record: fmt.Sprintf("record %d of topic %q", offset, t.Name), Appended: time.Unix(0, appended), Now: now, Age: age}
}

func hasReached(appended int64, age time.Duration, now time.Time) bool {
	return now.Sub(time.Unix(0, appended)) >= age
}

// withinSizeError says that a planned deletion by size would take records that the size allows.
type withinSizeError struct {
	what         string // the subject of "would keep"
	bytes, limit uint64
}

func (e *withinSizeError) Error() string {
	return fmt.Sprintf("with a lower floor, %s would keep %d bytes, which is within the limit of %d", e.what, e.bytes, e.limit)
}

// checkExcess returns nil if a floor is necessary: with any lower one, t would keep more than limit bytes.
func checkExcess(c *catalog.Catalog, t catalog.Topic, floor record.Position, limit uint64) error {
	bytes, err := c.Space.MostBytesFrom(t, floor-1)
	if err != nil || bytes > limit {
		return err
	}
	return &withinSizeError{what: fmt.Sprintf("topic %q", t.Name), bytes: bytes, limit: limit}
}

// checkTopicSize returns nil if t needs this floor to stay within its retain_size.
func checkTopicSize(c *catalog.Catalog, t catalog.Topic, floor record.Position) error {
	limit := uint64(t.Config.RetainSize)
	if t.Config.Keys == record.KeysNewest && t.Keys.Clean < t.Next {
		// The records from the clean offset on have not been compacted yet. They do not count towards retain_size, so
		// the limit rises by their size.
		clean, _, err := c.Records.Locate(t, t.Keys.Clean)
		if err != nil {
			return err
		}
		uncompacted, err := c.Space.BytesFrom(t, clean)
		if err != nil {
			return err
		}
		limit += uncompacted
	}
	return checkExcess(c, t, floor, limit)
}

// checkClusterSize returns nil if the cuts are necessary to stay within the cluster's size. shared holds the partitions
// that count towards that size. fresh is what each whole topic has from its first fresh job on, and rest what jobs leave of the size.
//
// It measures what the topics would keep if each cut left one more record or chunk, and makes two checks. First, that
// total must exceed the cluster's size, or the cuts delete too much.
//
// Second, no small topic may lose records in place of a large one. The size of the smallest topic with a cut is taken
// as the level (see pool). If all topics were cut to that level, they must still fill the part of the cluster's size
// that is not set aside for the newest records and for dead letters. For example, with a size of 24 GiB, a cut down to
// 1 GiB passes only if about 13 topics are that large, since the newest records may take 11 GiB more.
func (x *planning) checkClusterSize(shared []*catalog.Topic, cuts []entry.Cut, rest int64, fresh map[string]int64) error {
	size := rest
	for _, bytes := range fresh {
		size += bytes
	}
	floors := make(map[uint64]record.Position, len(shared))
	for _, t := range shared {
		floors[t.ID] = t.Floor
	}
	isCut := make(map[uint64]bool, len(cuts))
	for _, cut := range cuts {
		floors[cut.Topic] = cut.Floor - 1
		isCut[cut.Topic] = true
	}
	kept, unreadable := measureTopics(x.Catalog, x.view, shared, floors)
	level := int64(math.MaxInt64)
	var smallest string
	hasLetters := make(map[string]bool)
	for _, t := range shared {
		name := record.BaseTopic(t.Name)
		if isCut[t.ID] && kept[name] < level {
			level = kept[name]
			smallest = name
		}
		hasLetters[name] = hasLetters[name] || x.deadAges[t.ID] > 0
	}
	var total, levelled, lettersAbove, freshAbove int64
	for name, bytes := range kept {
		total += bytes
		levelled += min(bytes, level)
		freshAbove += max(fresh[name]-level, 0)
		if hasLetters[name] {
			lettersAbove += max(bytes-level, 0)
		}
	}
	setAside := max(rest/2-level, 0) + min(lettersAbove, max(rest/4-level, 0)) + freshAbove
	// A chunk's size includes its share of the run's index. The plan and this check round that share differently, so
	// allow for a difference of a 64th.
	limit := size - size/64
	if total > limit && levelled+setAside > limit {
		return nil
	}
	refusal := &withinSizeError{what: "the topics that share the cluster's size", bytes: uint64(total), limit: uint64(size)}
	if total > limit {
		refusal.what += fmt.Sprintf(", at the level of %q,", smallest)
		refusal.bytes = uint64(levelled + setAside)
	}
	return cmp.Or[error](unreadable, refusal)
}

// measureTopics returns how many stored bytes each whole topic would keep with the given floors of its partitions. The
// result goes by the topics' bare names. Records that cannot be read count as 0 bytes.
func measureTopics(c *catalog.Catalog, v *catalog.View, partitions []*catalog.Topic, floors map[uint64]record.Position) (_ map[string]int64, unreadable error) {
	uncounted := make(map[uint64]manifest.Uncommitted)
	for _, t := range partitions {
		if t.Transactions.IsUsed {
			uncounted[t.ID] = t.Uncounted(c.View())
		}
	}
	packed := c.Packs.Measure(v.Runs, func(id uint64) manifest.Rule {
		if floor, isCounted := floors[id]; isCounted {
			return manifest.Rule{Floor: floor, Uncounted: uncounted[id]}
		}
		return manifest.Rule{Floor: math.MaxUint64}
	})
	unreadable = packed.Unknown
	bytes := make(map[string]int64)
	for _, t := range partitions {
		inLog, err := c.Space.MostBytesFrom(*t, max(floors[t.ID], v.Packed))
		unreadable = cmp.Or(unreadable, err)
		bytes[record.BaseTopic(t.Name)] += packed.Topics[t.ID] + int64(inLog)
	}
	return bytes, unreadable
}
