package replica

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clock"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/pack"
	"github.com/logd-io/logd/pkg/replica/retention"
)

const (
	// A plan looks at every topic. The next one waits planPauses times as long as that took, but at most maxPlanPause.
	planPauses   = 20
	maxPlanPause = 30 * time.Second
	// excessSegments is how far the log may exceed the cluster's size before retention asks for a flush; or an eighth of the size, if
	// that is more.
	excessSegments = 4
)

// cutter is what a leader remembers between its plans.
type cutter struct {
	nextAt, loggedAt time.Time
	idleUntil        uint64 // no topic has a size until Catalog.Changes reaches this
}

func (r *Replica) planner(limits Retain, now clock.Time, isExempt func(name string) bool) *retention.Planner {
	return &retention.Planner{
		Catalog: r.topics, Limits: limits, IsExempt: isExempt, LogBytes: r.logBytesFrom,
		Expired: func(age time.Duration) (record.Position, error) {
			return r.checkedFloor(&retention.Policy{Limits: Retain{Age: age}}, 0, now)
		},
	}
}

func (r *Replica) logBytesFrom(position record.Position) int64 {
	log := r.store.Log()
	return max(log.BytesBelow(math.MaxUint64)-log.BytesBelow(max(uint64(position), log.Lowest())), 0) + r.cfg.SegmentBytes
}

// cutTopics enforces the sizes of the topics and of the cluster, and the age of dead letters. After a failure the next round,
// or the next leader, decides anew.
func (e *engine) cutTopics(c *cutter, basis planBasis, limits Retain, now clock.Time) {
	r, began, changes := e.r, time.Now(), e.r.topics.Changes()
	if began.Before(c.nextAt) || limits == (Retain{}) && changes < c.idleUntil {
		return
	}
	outdated := r.outdatedTopics()
	plan := r.planner(limits, now, func(name string) bool { _, is := outdated[name]; return is }).Decide(e.trans.Context())
	c.nextAt = time.Now().Add(min(planPauses*time.Since(began), maxPlanPause))
	switch {
	case plan.Err == nil && !plan.HasOwnSizes:
		c.idleUntil = changes + 1
	case plan.Err == nil, e.trans.Context().Err() != nil:
	case errors.Is(plan.Err, pack.ErrMissing), errors.Is(plan.Err, catalog.ErrRestoring): // as after a merge; a lost pack has its own alarm
	default:
		r.logger.Warn("retention cannot measure some records, and does not count them", "node", r.cfg.ID, "err", plan.Err)
	}
	for cuts := range slices.Chunk(plan.Cuts, entry.MaxCuts) {
		if err := e.commitCuts(basis, &plan, cuts, outdated); err != nil {
			r.logger.Debug("the leader could not raise the floors of topics", "node", r.cfg.ID, "err", err)
			return
		}
		r.retentionMetrics.moves.Inc()
		if time.Since(c.loggedAt) >= time.Minute {
			c.loggedAt = time.Now()
			t, _ := r.topics.FindID(cuts[0].Topic)
			r.logger.Info("lowest position moved", "node", r.cfg.ID, "topic", t.Name, "position", cuts[0].Floor, "topics", len(plan.Cuts))
		}
	}
	if plan.Excess > max(limits.Bytes/8, excessSegments*r.cfg.SegmentBytes) {
		log := r.store.Log()
		e.packer.FlushTo(record.Position(log.OffsetWithin(r.logBytesFrom(0) - plan.Excess)))
	}
}

// commitCuts commits some cuts of a plan that has left out the outdated topics. The state machine compares each topic's own
// settings. It cannot compare the cluster's limits, topic blocks or dead_age, which the entry does not carry.
func (e *engine) commitCuts(basis planBasis, plan *retention.Plan, cuts []entry.Cut, outdated map[string]record.TopicConfig) error {
	ctx, cancel := context.WithTimeout(e.trans.Context(), retainTimeout)
	defer cancel()
	return e.withSettledAges(ctx, func() error {
		for name := range e.r.outdatedTopics() {
			if _, wasKnown := outdated[name]; !wasKnown {
				return errOutdatedPlan
			}
		}
		if !e.isCurrent(basis) || plan.HasRaisedDeadAge(e.r.topics, cuts) {
			return errOutdatedPlan
		}
		_, err := e.control(ctx, entry.CutTopics(cuts), "raise the floors of topics")
		return err
	})
}
