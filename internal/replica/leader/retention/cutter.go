package retention

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// A plan may look at every topic. The next one waits planPauses times as long as that took, but at most maxPlanPause.
	planPauses   = 20
	maxPlanPause = 30 * time.Second
	// Retention asks for a flush when Plan.Excess is more than excessSegments segments, and also more than an eighth of
	// the cluster's size.
	excessSegments = 4
)

// cutter enforces the sizes of the topics and of the cluster, and the age of dead letters. It proposes what a Planner decides.
type cutter struct {
	leader
	nextAt, loggedAt time.Time

	agenda  *catalog.Agenda
	planned basis      // of the last plan, with the limits that it applied
	fitting poolInputs // with these, the cluster's size has needed nothing
}

// poolInputs is the state that a plan for the cluster's size depends on, besides the term and the limits. While it
// stays the same, another plan would have the same result.
type poolInputs struct {
	version  uint64
	logBytes int64
	pinned   int64
}

func newCutter(l leader) *cutter {
	return &cutter{leader: l, agenda: catalog.NewAgenda(l.cfg.Catalog, catalog.WithSize|catalog.WithLetters)}
}

func (e *Enforcer) planner(limits Limits, now clock.Time, isExempt func(name string) bool) *Planner {
	return &Planner{
		Catalog: e.cfg.Catalog, Limits: limits, IsExempt: isExempt, LogBytes: e.logBytesFrom, PinnedBytes: e.pinnedBytes.Load(),
		Expired: func(age time.Duration) (record.Position, error) {
			return e.checkedFloor(&Policy{Limits: Limits{Age: age}}, 0, now)
		},
	}
}

func (e *Enforcer) logBytesFrom(position record.Position) int64 {
	log := e.cfg.Log
	return max(log.BytesBelow(math.MaxUint64)-log.BytesBelow(max(uint64(position), log.Lowest())), 0) + e.cfg.SegmentBytes
}

// round makes a plan, and commits it. After a failure the next round, or the next leader, decides anew. It reports
// whether it has made a whole plan, and committed all of it.
func (c *cutter) round(ctx context.Context, b basis, now clock.Time) (isComplete bool) {
	limits := b.limits
	if now.IsInDoubt {
		limits.Age = 0 // a wrong clock would expire young dead letters (I37)
	}
	began := time.Now()
	if began.Before(c.nextAt) {
		return false
	}
	plan, outdated := c.plan(ctx, basis{b.term, limits}, now)
	// The ids of the waiting partitions are not needed here. The next round plans each partition again that had a cut
	// in this plan, whether or not that cut was admitted.
	plan.Cuts, _ = c.starts.admitAll(byCutter, b.limits, plan.Cuts)
	c.nextAt = time.Now().Add(min(planPauses*time.Since(began), maxPlanPause))
	switch {
	case plan.Err == nil, ctx.Err() != nil, errors.Is(plan.Err, errMoved):
	case errors.Is(plan.Err, pack.ErrMissing), errors.Is(plan.Err, catalog.ErrRestoring): // as after a merge; a lost pack has its own alarm
	default:
		c.cfg.Logger.Warn("retention cannot measure some records, and does not count them", "err", plan.Err)
	}
	if plan.refusal != nil {
		c.reportRefusal(plan.refusal)
	}
	for cuts := range slices.Chunk(plan.Cuts, entry.MaxCuts) {
		if err := c.commitCuts(ctx, b, &plan, cuts, outdated); err != nil {
			c.cfg.Logger.Debug("the leader could not raise the floors of topics", "err", err)
			return false
		}
		c.metrics.moves.Inc()
		if time.Since(c.loggedAt) >= time.Minute {
			c.loggedAt = time.Now()
			t, _ := c.cfg.Catalog.FindID(cuts[0].Topic)
			c.cfg.Logger.Info("lowest position moved", "topic", t.Name, "position", cuts[0].Floor, "topics", len(plan.Cuts))
		}
	}
	if plan.flushTo > 0 {
		c.cfg.FlushTo(plan.flushTo)
	}
	if c.needsFlush(&plan) {
		log := c.cfg.Log
		c.cfg.FlushTo(record.Position(log.OffsetWithin(c.logBytesFrom(0) - plan.Excess)))
		return false
	}
	return plan.Err == nil
}

func (c *cutter) needsFlush(plan *Plan) bool {
	return plan.Excess > max(c.planned.limits.Bytes/8, excessSegments*c.cfg.SegmentBytes)
}

// plan visits the topics that are due, or all if the cluster's size may need cuts. It leaves out the outdated ones.
func (c *cutter) plan(ctx context.Context, b basis, now clock.Time) (plan Plan, outdated map[string]record.TopicConfig) {
	if b != c.planned {
		c.planned = b
		c.fitting = poolInputs{}
		c.agenda.Reset()
	}
	planner := c.planner(b.limits, now, func(name string) bool {
		_, isOutdated := outdated[name]
		return isOutdated
	})
	// The inputs are read before the plan, which may miss what changes meanwhile.
	inputs := poolInputs{c.cfg.Catalog.Version(), c.logBytesFrom(0), planner.PinnedBytes}
	isPoolDue := inputs != c.fitting && planner.canExceed()
	due := c.agenda.Due(now.Now, nil)
	if !isPoolDue && len(due) == 0 {
		return Plan{}, nil
	}
	outdated = c.cfg.Outdated()
	if isPoolDue {
		plan = planner.Decide(ctx)
		isComplete := plan.Err == nil && plan.refusal == nil && len(outdated) == 0
		if isComplete && len(plan.Cuts) == 0 && !c.needsFlush(&plan) {
			c.fitting = inputs
		}
	} else {
		plan = planner.decideFor(ctx, due)
	}
	if plan.Err != nil {
		plan.unsettled = append(plan.unsettled, due...)
	}
	for _, name := range plan.unsettled {
		c.agenda.Again(name)
	}
	return plan, outdated
}

// commitCuts commits some cuts of a plan. outdated has the topics that were outdated when the plan was made. It returns
// lead.ErrOutdatedPlan if a setting has changed since, so that no deletion outlives its setting (I36).
//
// The state machine compares each topic's own settings, which a cut carries. The leader must compare the rest here: the
// cluster's limits, the topic blocks and dead_age.
func (l leader) commitCuts(ctx context.Context, b basis, plan *Plan, cuts []entry.Cut, outdated map[string]record.TopicConfig) error {
	entries, err := l.checkedEntries(ctx, cuts)
	for i := 0; i < len(entries) && err == nil; i++ {
		err = l.commitEntry(ctx, b, plan, cuts, outdated, entries[i])
	}
	return err
}

// commitEntry commits one of the entries of commitCuts.
func (l leader) commitEntry(ctx context.Context, b basis, plan *Plan, cuts []entry.Cut, outdated map[string]record.TopicConfig, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	return l.settled(ctx, func() error {
		// A topic block that was reloaded after the plan may keep what these cuts would delete (I36).
		for name := range l.cfg.Outdated() {
			if _, wasKnown := outdated[name]; !wasKnown {
				return lead.ErrOutdatedPlan
			}
		}
		if !l.isCurrent(b) || plan.HasRaisedDeadAge(l.cfg.Catalog, cuts) {
			return lead.ErrOutdatedPlan
		}
		_, err := l.node.Propose(ctx, data, "raise the floors of topics")
		return err
	})
}
