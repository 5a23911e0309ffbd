package replica

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clock"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/retention"
)

const (
	// retainPeriod is how often the leader checks for records to delete.
	retainPeriod = time.Second
	// retainTimeout bounds the commits of one round of retention.
	retainTimeout = 10 * time.Second
	// clockGrace is how long the time may be in doubt before a leader reports the pause.
	clockGrace = 10 * time.Second
)

// Loss describes the records that a change of Retain deletes at once.
type Loss struct {
	From, To record.Position // the records [From, To); the lowest position before and after
	Bytes    int64           // size of this node's segments that are deleted with them
	Left     uint64          // records that are kept
}

// Records returns how many records are deleted.
func (l Loss) Records() uint64 { return uint64(l.To - l.From) }

// Loss returns what new limits would delete. It ignores a limit that has not changed. It uses this node's log and
// clock, whether the node leads or not. An error concerns only the limit on age, and the result is then too
// low. The figures are those of the whole log: they include deleted topics, and topics with an age of their own.
// In format 3 they lack the effect of the size; see TopicFloors.
func (r *Replica) Loss(to Retain) (Loss, error) {
	log := flooredLog{r.store.Log(), r.topics, r.topics.Floors()[0]}
	now := r.clock.Now()
	to = r.changedLimits(to)
	from := record.Position(log.Lowest()) // a follower's current limits may never have been in force
	below, err := (&retention.Policy{Limits: to}).Decide(log, now, true)
	if below <= from {
		return Loss{From: from, To: from}, err
	}
	l := Loss{From: from, To: below, Bytes: log.BytesBelow(uint64(below)) - log.BytesBelow(uint64(from))}
	if next := record.Position(log.Visible()); next > below {
		l.Left = uint64(next - below)
	}
	return l, err
}

// TopicFloors is Loss for single topics. Its result gives a topic's floor under the new limits. isExempt names the topics that
// get a retention of their own at the same time.
func (r *Replica) TopicFloors(ctx context.Context, to Retain, isExempt func(name string) bool) (func(catalog.Topic) record.Position, error) {
	whole, err := r.Loss(to)
	cuts := make(map[uint64]record.Position)
	plan := r.planner(r.changedLimits(to), clock.Time{Now: r.clock.Now()}, isExempt).Decide(ctx)
	for _, c := range plan.Cuts {
		cuts[c.Topic] = c.Floor
	}
	err = cmp.Or(err, plan.Err)
	return func(t catalog.Topic) record.Position {
		switch {
		case t.Config.HasOwnRetention() || isExempt(t.Name):
			return t.Floor
		case whole.Records() == 0 || retention.DeadAge(r.topics, t.Name) > 0:
			return max(t.Floor, cuts[t.ID])
		}
		return max(t.Floor, cuts[t.ID], whole.To)
	}, err
}

// changedLimits returns to without the limits that are already set.
func (r *Replica) changedLimits(to Retain) Retain {
	current, _ := r.retention.get()
	if to.Age == current.Age {
		to.Age = 0
	}
	if to.Bytes == current.Bytes {
		to.Bytes = 0
	}
	return to
}

// retain is the leader's part of retention: it replicates the floors of the topics and this leader's topic limits. The
// maintenance goroutine of each node then removes the data.
func (e *engine) retain() {
	r := e.r
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tick := wait.NewTicker(retainPeriod)
	defer tick.Stop()
	var (
		p      *retention.Policy                           // nil while this node does not lead
		byAge  = make(map[time.Duration]*retention.Policy) // the policies of topics with an age of their own
		term   uint64
		since  time.Time // when this node began to lead, or when the time was last certain
		paused bool
		cuts   cutter
		// The last floor of the age 0, and Catalog.Changes before it. Dead letters stay below it, and must not make it repeat.
		last        record.Position
		lastChanges uint64
	)
	for {
		select {
		case <-tick.C:
		case <-e.stop:
			return
		}
		v := r.View()
		if !v.IsLeader || v.Draining {
			p, paused = nil, false
			r.retentionMetrics.paused.Set(0)
			continue
		}
		limits := r.agreedLimits()
		basis := planBasis{term: v.Term, limits: limits}
		if p == nil || term != v.Term || p.Limits != limits {
			p = &retention.Policy{Limits: limits}
			term = v.Term
			since = time.Now()
			paused = false
			clear(byAge)
		}
		now := r.clock.Read()
		floors := r.topics.Floors()
		hasAges := p.Age > 0 || len(floors) > 1
		switch {
		case !hasAges || !now.IsInDoubt:
			if paused {
				r.logger.Info("retention by age resumes", "node", r.cfg.ID)
			}
			since = time.Now()
			paused = false
			r.retentionMetrics.paused.Set(0)
		case !paused && time.Since(since) >= clockGrace:
			paused = true
			r.retentionMetrics.paused.Set(1)
			r.logger.Warn("retention by age is paused; check time synchronisation", "node", r.cfg.ID, "clock", now.Now.UTC(), "why", r.clock.Status(0))
		}
		bounded, cancel := context.WithTimeout(ctx, retainTimeout)
		e.enforceLimits(bounded)
		if !slices.Contains(r.outdatedAges(), 0) { // first, since the policy pauses after each floor that it returns
			if changes := r.topics.Changes(); changes != lastChanges {
				last, lastChanges = 0, changes
			}
			was := max(floors[0], last)
			if lowest, ok := r.nextFloor(p, was, now); ok && e.raiseFloors(bounded, basis, []entry.Floor{{Position: lowest}}, "lowest", lowest, "was", was) {
				last = lowest
			}
		}
		if raised := r.agedFloors(byAge, floors, now); raised != nil {
			e.raiseFloors(bounded, basis, raised, "age", raised[0].Age, "position", raised[0].Position, "ages", len(raised))
		}
		cancel()
		if now.IsInDoubt {
			limits.Age = 0
		}
		e.cutTopics(&cuts, basis, limits, now)
	}
}

// outdatedTopics returns the result of Config.OutdatedTopics.
func (r *Replica) outdatedTopics() map[string]record.TopicConfig {
	if r.cfg.OutdatedTopics == nil {
		return nil
	}
	return r.cfg.OutdatedTopics()
}

// outdatedAges returns the ages whose floors would affect an outdated topic.
func (r *Replica) outdatedAges() (ages []time.Duration) {
	for _, c := range r.outdatedTopics() {
		if c.RetainAge > 0 || !c.HasOwnRetention() {
			ages = append(ages, c.RetainAge)
		}
	}
	return ages
}

// agedFloors returns the floors that must rise for topics with a retention age of their own. It keeps a policy for each
// such age in byAge.
func (r *Replica) agedFloors(byAge map[time.Duration]*retention.Policy, floors map[time.Duration]record.Position, now clock.Time) (raised []entry.Floor) {
	maps.DeleteFunc(byAge, func(age time.Duration, _ *retention.Policy) bool { _, used := floors[age]; return !used })
	outdated := r.outdatedAges()
	for age, floor := range floors {
		if age == 0 || slices.Contains(outdated, age) {
			continue
		}
		if byAge[age] == nil {
			byAge[age] = &retention.Policy{Limits: Retain{Age: age}}
		}
		if to, ok := r.nextFloor(byAge[age], floor, now); ok {
			raised = append(raised, entry.Floor{Age: age, Position: to})
		}
	}
	return raised
}

// raiseFloors commits an entry that raises floors, and logs it with those fields. After a failure the next round,
// or the next leader, decides anew.
func (e *engine) raiseFloors(ctx context.Context, basis planBasis, floors []entry.Floor, fields ...any) (ok bool) {
	logger := e.r.logger.With("node", e.r.cfg.ID)
	if err := e.commitFloors(ctx, basis, floors); err != nil {
		logger.Debug("the leader could not move the lowest position", "err", err)
		return false
	}
	e.r.retentionMetrics.moves.Inc()
	logger.Info("lowest position moved", fields...)
	return true
}

// commitFloors commits floors, unless their basis has changed. They are either the single floor for age 0 (the
// cluster's retention), or floors for other ages. A floor affects every topic that has the floor's age when the entry
// is applied. So the last check for outdated ages runs while no change of an age is in flight.
func (e *engine) commitFloors(ctx context.Context, basis planBasis, floors []entry.Floor) error {
	return e.withSettledAges(ctx, func() error {
		outdated := e.r.outdatedAges()
		if !e.isCurrent(basis) || slices.ContainsFunc(floors, func(f entry.Floor) bool { return slices.Contains(outdated, f.Age) }) {
			return errOutdatedPlan
		}
		data := entry.SetFloors(floors)
		if floors[0].Age == 0 {
			data = entry.SetLowest(floors[0].Position)
		}
		_, err := e.control(ctx, data, "raise floors")
		return err
	})
}

// RaiseTopic gives a topic those settings of wanted that make it keep more, and reports whether there were any.
// It compares while no other change of a topic's settings is in flight. It works only on the leader.
func (r *Replica) RaiseTopic(ctx context.Context, name string, wanted record.TopicConfig) (isRaised bool, _ error) {
	e := r.engine.Load()
	if e == nil {
		return false, &NotLeaderError{}
	}
	c := entry.TopicChange{Op: entry.Update, Name: name, Time: r.stamp()}
	err := e.withSettledAges(ctx, func() error {
		if _, err := r.ReadIndex(ctx); err != nil { // a new leader may not have applied its predecessor's changes yet
			return err
		}
		t, err := r.topics.Find(name)
		c.Fields = t.Config.RaisedBy(wanted)
		switch {
		case errors.Is(err, catalog.ErrNotFound):
			return nil
		case err != nil || c.Fields == 0:
			return err
		}
		c.Config = c.Config.With(wanted, c.Fields)
		c.ID = t.ID // a caller may delete the topic meanwhile, and create it with a longer age
		v, err := e.controlAgesWithToken(ctx, entry.ChangeTopic(c), c.String())
		isRaised = err == nil && v == machine.Accepted
		return err
	})
	return isRaised, err
}
