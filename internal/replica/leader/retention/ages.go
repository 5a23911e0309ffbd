package retention

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// clockGrace is how long the time may be in doubt before a leader reports the pause.
const clockGrace = 10 * time.Second

// ages raises one common floor for all topics that have the same retention age. So a step costs one entry, even for
// 100,000 topics. The age 0 stands for the topics that have no retention of their own, and follow the cluster's age.
type ages struct {
	leader
	basis    basis
	policies map[time.Duration]*Policy // by the topics' age

	certainAt time.Time // when this node began to lead, or when the time was last certain
	isPaused  bool

	// last is the floor that was last committed for the cluster's age, and lastChanges is Catalog.Changes before that
	// commit. That floor skips dead-letter topics, so the catalog may go on reporting a lower one. Without last, the
	// leader would propose the same floor again at every step.
	last        record.Position
	lastChanges uint64

	blocked []entry.Floor // the floors of this round that would have passed a reported start
}

// reset forgets the results of earlier searches. They depend on the old limits, and on the time in an earlier term:
// while a node does not lead, it does not notice that the clock was in doubt.
func (a *ages) reset(b basis) {
	a.basis = b
	a.policies = map[time.Duration]*Policy{0: {Limits: b.limits}}
	a.certainAt = time.Now()
	a.isPaused = false
	a.metrics.paused.Set(0)
}

// round raises the common floors that are due for a step. It returns the floors that it has not proposed because they
// would pass a reported start. ageCuts applies those topic by topic.
func (a *ages) round(ctx context.Context, b basis, now clock.Time) (blocked []entry.Floor) {
	a.starts.withdrawAgeFloors()
	a.blocked = nil
	if b != a.basis {
		a.reset(b)
	}
	floors := a.cfg.Catalog.Floors()
	hasAges := b.limits.Age > 0 || len(floors) > 1
	a.reportPause(hasAges && now.IsInDoubt, now)

	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	a.raiseClusterFloor(ctx, floors[0], now)
	a.raiseTopicFloors(ctx, floors, now)
	return a.blocked
}

func (a *ages) reportPause(isWaiting bool, now clock.Time) {
	switch {
	case !isWaiting:
		if a.isPaused {
			a.cfg.Logger.Info("retention by age resumes")
		}
		a.certainAt = time.Now()
		a.isPaused = false
		a.metrics.paused.Set(0)
	case !a.isPaused && time.Since(a.certainAt) >= clockGrace:
		// Without the grace, every election would raise the alarm while the new leader collects its readings.
		a.isPaused = true
		a.metrics.paused.Set(1)
		a.cfg.Logger.Warn("retention by age is paused; check time synchronisation", "clock", now.Now.UTC(), "why", a.cfg.Clock.Status(0))
	}
}

// raiseClusterFloor applies the cluster's age to the topics without a retention of their own.
func (a *ages) raiseClusterFloor(ctx context.Context, floor record.Position, now clock.Time) {
	// commit would refuse this floor. Do not even ask the policy, which pauses for a step after each floor that it
	// returns, and would so delay the first floor that can be committed.
	if slices.Contains(a.outdatedAges(), 0) {
		return
	}
	if changes := a.cfg.Catalog.Changes(); changes != a.lastChanges {
		// A topic may have lost its own retention, and now follow the cluster's age. Its records below the last floor
		// go only if that floor is proposed again.
		a.last = 0
		a.lastChanges = changes
	}
	was := max(floor, a.last)
	lowest, isRaised := a.nextFloor(a.policies[0], was, now)
	if !isRaised {
		return
	}
	encode := func([]entry.Floor) []byte { return entry.SetLowest(lowest) }
	firstOpen := a.cfg.Catalog.FirstOpenPosition()
	if a.commit(ctx, []entry.Floor{{Position: lowest}}, encode) != nil {
		a.last = min(lowest, firstOpen) // a floor that has stopped at an open record must be proposed again
		a.cfg.Logger.Info("lowest position moved", "lowest", lowest, "was", was)
	}
}

// raiseTopicFloors applies the ages that topics have of their own.
func (a *ages) raiseTopicFloors(ctx context.Context, floors map[time.Duration]record.Position, now clock.Time) {
	maps.DeleteFunc(a.policies, func(age time.Duration, _ *Policy) bool {
		_, isUsed := floors[age]
		return !isUsed
	})
	outdated := a.outdatedAges()
	var raised []entry.Floor
	for age, floor := range floors {
		if age == 0 || slices.Contains(outdated, age) {
			continue
		}
		if a.policies[age] == nil {
			a.policies[age] = &Policy{Limits: Limits{Age: age}}
		}
		if to, isRaised := a.nextFloor(a.policies[age], floor, now); isRaised {
			raised = append(raised, entry.Floor{Age: age, Position: to})
		}
	}
	if raised == nil {
		return
	}
	a.saveTombstones(ctx, raised)
	raised = a.commit(ctx, raised, entry.SetFloors)
	if raised != nil {
		a.cfg.Logger.Info("lowest position moved", "age", raised[0].Age, "position", raised[0].Position, "ages", len(raised))
	}
}

// saveTombstones has the tombstones appended again whose values in other partitions the floors are about to take (K2).
// The floors need no check, since all partitions get the same one. They go ahead even if this fails.
func (a *ages) saveTombstones(ctx context.Context, raised []entry.Floor) {
	positions := make(map[time.Duration]record.Position, len(raised))
	for _, f := range raised {
		positions[f.Age] = f.Position
	}
	byTopic := make(map[string]map[uint64]record.Position)
	for _, id := range a.cfg.Catalog.Keys.KeyedTopics() {
		t, err := a.cfg.Catalog.FindID(id)
		if err != nil || !t.HasPartitionedKeys() || t.SparesJobs() || positions[t.Config.RetainAge] <= t.Floor {
			continue
		}
		base := record.BaseTopic(t.Name)
		if byTopic[base] == nil {
			byTopic[base] = make(map[uint64]record.Position)
		}
		byTopic[base][id] = positions[t.Config.RetainAge]
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout/2)
	defer cancel()
	for _, base := range slices.Sorted(maps.Keys(byTopic)) {
		if _, err := a.cfg.CheckCuts(ctx, base, byTopic[base], time.Time{}); err != nil {
			a.cfg.Logger.Debug("the leader could not save tombstones before an age's floor", "topic", base, "err", err)
		}
	}
}

// outdatedAges returns the ages whose common floors must not move, because an outdated topic still has that age.
func (a *ages) outdatedAges() []time.Duration { return agesOf(a.cfg.Outdated()) }

func agesOf(topics map[string]record.TopicConfig) (outdated []time.Duration) {
	for _, c := range topics {
		if c.RetainAge > 0 || !c.HasOwnRetention() {
			outdated = append(outdated, c.RetainAge)
		}
	}
	return outdated
}

// commit proposes the floors that pass no reported start, and returns those that it has committed. After a failure the next
// round, or the next leader, decides anew.
func (a *ages) commit(ctx context.Context, floors []entry.Floor, encode func([]entry.Floor) []byte) (committed []entry.Floor) {
	err := a.settled(ctx, func() error {
		// A floor affects every topic that has its age when the entry is applied. An earlier check could miss an outdated
		// topic that has got that age since.
		outdated := a.outdatedAges()
		isOutdated := func(f entry.Floor) bool { return slices.Contains(outdated, f.Age) }
		if !a.isCurrent(a.basis) || slices.ContainsFunc(floors, isOutdated) {
			return lead.ErrOutdatedPlan
		}
		admitted, blocked := a.starts.admitAgeFloors(floors)
		a.blocked = append(a.blocked, blocked...)
		if admitted == nil {
			return nil
		}
		committed = admitted
		_, err := a.node.Propose(ctx, encode(admitted), "raise floors")
		return err
	})
	if err != nil {
		a.cfg.Logger.Debug("the leader could not move the lowest position", "err", err)
		return nil
	}
	if committed != nil {
		a.metrics.moves.Inc()
	}
	return committed
}
