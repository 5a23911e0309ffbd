package retention

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clock"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// ageCuts expires topics one by one, where the floor of their age would reach a topic that must keep its records. That is an
// outdated topic, whose block may stay unapplied for months, or a partition with a reported start.
type ageCuts struct {
	leader
	basis    basis
	policies map[time.Duration]*Policy // by the topics' age, as in ages

	// The partitions whose floors wait for readers, and the floors of the ages at their last steps. The next step may be
	// ten minutes away, which is too long for a disk that fills.
	waiting []uint64
	floors  map[time.Duration]record.Position
}

// round cuts the topics of the ages that are due for a step, and the partitions that have waited. blocked holds the
// floors that ages could not propose in this round.
func (a *ageCuts) round(ctx context.Context, b basis, now clock.Time, blocked []entry.Floor) {
	a.keepValidFloors(b, now)
	outdated := a.cfg.Outdated()
	stepped := a.nextFloors(b, agesOf(outdated), now)
	for _, f := range blocked {
		stepped[f.Age] = f.Position
	}
	maps.Copy(a.floors, stepped)
	topics := a.cfg.Catalog.All()
	if len(stepped) == 0 {
		topics = a.waitingTopics
	}
	var plan Plan
	for t, err := range topics {
		if err != nil {
			return // a node that restores its state does not lead
		}
		floor := a.floors[t.FloorKey().Age]
		if _, isOutdated := outdated[t.Name]; !isOutdated && floor > t.Floor && followsFloorOfAge(a.cfg.Catalog, &t) {
			plan.Cuts = append(plan.Cuts, entry.Cut{Topic: t.ID, Floor: floor, Config: t.Config})
		}
	}
	plan.Cuts, a.waiting = a.starts.admitAll(byAgeCuts, plan.Cuts)
	for cuts := range slices.Chunk(plan.Cuts, entry.MaxCuts) {
		if err := a.commitCuts(ctx, b, &plan, cuts, outdated); err != nil {
			a.cfg.Logger.Debug("the leader could not raise the floors of topics", "err", err)
			return
		}
		a.metrics.moves.Inc()
	}
}

// followsFloorOfAge reports whether the floor of the age in t.FloorKey deletes records of t. The cutter applies dead_age.
func followsFloorOfAge(c *catalog.Catalog, t *catalog.Topic) bool {
	age := t.FloorKey().Age
	return t.HasRecords() && (age > 0 || age == 0 && DeadAge(c, t.Name) == 0)
}

func (a *ageCuts) waitingTopics(yield func(catalog.Topic, error) bool) {
	for _, id := range a.waiting {
		t, err := a.cfg.Catalog.FindID(id)
		if !errors.Is(err, catalog.ErrNotFound) && !yield(t, err) {
			return
		}
	}
}

// keepValidFloors drops the floors of earlier rounds, except those that a partition may still wait for. It checks these
// again, since the records may seem young after the clock was set back (I35).
func (a *ageCuts) keepValidFloors(b basis, now clock.Time) {
	if b != a.basis || now.IsInDoubt || len(a.waiting) == 0 {
		a.floors = make(map[time.Duration]record.Position)
	}
	maps.DeleteFunc(a.floors, func(age time.Duration, position record.Position) bool {
		age = cmp.Or(age, b.limits.Age)
		return CheckFloor(a.cfg.Catalog, entry.Floor{Age: age, Position: position}, now.WithoutGap(age)) != nil
	})
}

// nextFloors returns the floors of those of the held ages that are due for a step.
func (a *ageCuts) nextFloors(b basis, held []time.Duration, now clock.Time) map[time.Duration]record.Position {
	earlier := a.policies
	if b != a.basis {
		earlier = nil // see ages.reset
	}
	a.basis = b
	a.policies = map[time.Duration]*Policy{}
	raised := map[time.Duration]record.Position{}
	for age, floor := range a.cfg.Catalog.Floors() {
		if !slices.Contains(held, age) {
			continue
		}
		a.policies[age] = cmp.Or(earlier[age], &Policy{Limits: Limits{Age: cmp.Or(age, b.limits.Age)}})
		if to, isRaised := a.nextFloor(a.policies[age], floor, now); isRaised {
			raised[age] = to
		}
	}
	return raised
}
