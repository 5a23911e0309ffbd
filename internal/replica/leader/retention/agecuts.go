package retention

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// ageCuts expires topics one by one, when the common floor of their age cannot move because it would also delete
// records that must stay. Those records belong to an outdated topic (see Config.Outdated), which may stay outdated for
// months, or to a partition with a reported start (see starts).
//
// For example, orders and clicks both keep 7 days, and a Kafka client has just asked where orders starts. The floor of
// 7 days then stays, and ageCuts gives clicks a cut to the position that this floor would have reached.
type ageCuts struct {
	leader
	basis    basis
	policies map[time.Duration]*Policy // by the topics' age, as in ages

	// waiting has the ids of the partitions whose floors wait for readers, and floors has the position that each age
	// reached at its last step. With these, every round can try the partitions again. The next step of an age may be
	// ten minutes away, which is too long for a disk that fills.
	waiting []uint64
	floors  map[time.Duration]record.Position
}

// round cuts each topic whose age is due for a step but cannot use its common floor. It also tries again the partitions
// that wait for readers. blocked holds the common floors that ages.round has held back in this round.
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
	plan.Cuts, a.waiting = a.starts.admitAll(byAgeCuts, b.limits, plan.Cuts)
	for cuts := range slices.Chunk(plan.Cuts, entry.MaxCuts) {
		if err := a.commitCuts(ctx, b, &plan, cuts, outdated); err != nil {
			a.cfg.Logger.Debug("the leader could not raise the floors of topics", "err", err)
			return
		}
		a.metrics.moves.Inc()
	}
}

// followsFloorOfAge reports whether the common floor of t's age deletes records of t. It does not if t is empty, spares
// jobs, or is a dead-letter topic under the cluster's age, to which the cutter applies dead_age.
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

// keepValidFloors drops the floors of earlier rounds, unless a partition still waits to reach them. It checks the
// remaining floors again: every record below a floor must have reached its age (I35), and that may no longer be true
// after the clock was set back.
func (a *ageCuts) keepValidFloors(b basis, now clock.Time) {
	if b != a.basis || now.IsInDoubt || len(a.waiting) == 0 {
		a.floors = make(map[time.Duration]record.Position)
	}
	maps.DeleteFunc(a.floors, func(age time.Duration, position record.Position) bool {
		age = cmp.Or(age, b.limits.Age)
		return CheckFloor(a.cfg.Catalog, entry.Floor{Age: age, Position: position}, now.WithoutGap(age)) != nil
	})
}

// nextFloors returns a new floor for each age in held that is due for a step. held lists the ages whose common floors
// cannot move because of an outdated topic.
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
