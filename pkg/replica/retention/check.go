package retention

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// A planner searches for the position of a time. The checks in this file look up the time of a position, and remember
// nothing. Keep them apart from the planners, so that one bug cannot mislead both (I35).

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
	appended, exists, err := c.AppendedBefore(f.Position)
	if err != nil || !exists || hasReached(appended, f.Age, now) {
		return err
	}
	return &TooYoungError{Record: fmt.Sprintf("the record before position %d", f.Position), Appended: time.Unix(0, appended), Now: now, Age: f.Age}
}

// CheckRecord returns nil if a record of t has reached an age, or if compaction has removed it.
func CheckRecord(c *catalog.Catalog, t catalog.Topic, offset record.Offset, age time.Duration, now time.Time) error {
	if newest := c.TimeIfEvicted(t, offset); newest != 0 && hasReached(newest, age, now) {
		return nil // its whole chunk is old, so retention need not wait for the bucket
	}
	appended, holeEnd, err := c.Probe(t, offset)
	if err != nil || holeEnd > 0 || hasReached(appended, age, now) {
		return err
	}
	return &TooYoungError{Record: fmt.Sprintf("record %d of topic %q", offset, t.Name), Appended: time.Unix(0, appended), Now: now, Age: age}
}

func hasReached(appended int64, age time.Duration, now time.Time) bool {
	return now.Sub(time.Unix(0, appended)) >= age
}
