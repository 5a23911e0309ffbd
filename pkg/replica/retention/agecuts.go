package retention

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clock"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// ageCuts expires the topics that share their age with an outdated one. The floor of that age would reach the outdated
// topic too, whose block may stay unapplied for months.
type ageCuts struct {
	leader
	basis    basis
	policies map[time.Duration]*Policy // by the topics' age, as in ages
}

func (a *ageCuts) round(ctx context.Context, b basis, now clock.Time) {
	outdated := a.cfg.Outdated()
	floors := a.nextFloors(b, agesOf(outdated), now)
	if len(floors) == 0 {
		return
	}
	var plan Plan
	for t, err := range a.cfg.Catalog.All() {
		if err != nil {
			return // a node that restores its state does not lead
		}
		age := t.FloorKey().Age
		if _, isOutdated := outdated[t.Name]; isOutdated || !t.HasRecords() || floors[age] <= t.Floor {
			continue
		}
		if age == 0 && DeadAge(a.cfg.Catalog, t.Name) > 0 {
			continue // the cutter applies dead_age
		}
		plan.Cuts = append(plan.Cuts, entry.Cut{Topic: t.ID, Floor: floors[age], Config: t.Config})
	}
	for cuts := range slices.Chunk(plan.Cuts, entry.MaxCuts) {
		if err := a.commitCuts(ctx, b, &plan, cuts, outdated); err != nil {
			a.cfg.Logger.Debug("the leader could not raise the floors of topics", "err", err)
			return
		}
		a.metrics.moves.Inc()
	}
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
