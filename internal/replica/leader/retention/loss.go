package retention

import (
	"cmp"
	"context"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// Loss describes the records that a change of Limits deletes at once.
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
// They lack the effect of the size; see TopicFloors.
func (e *Enforcer) Loss(to Limits) (Loss, error) {
	log := flooredLog{e.cfg.Log, e.cfg.Catalog, e.cfg.Catalog.Floors()[0]}
	now := e.cfg.Clock.Now()
	to = e.changedLimits(to)
	from := record.Position(log.Lowest()) // a follower's current limits may never have been in force
	below, err := (&Policy{Limits: to}).Decide(log, now, true)
	if below <= from {
		return Loss{From: from, To: from}, err
	}
	l := Loss{From: from, To: below, Bytes: log.BytesBelow(uint64(below)) - log.BytesBelow(uint64(from))}
	if next := record.Position(log.Visible()); next > below {
		l.Left = uint64(next - below)
	}
	return l, err
}

// TopicFloors predicts what new limits would delete in single topics. It returns a function that gives a topic's floor
// under those limits. isExempt names the topics that get a retention of their own in the same reload, and so lose
// nothing.
func (e *Enforcer) TopicFloors(ctx context.Context, to Limits, isExempt func(name string) bool) (func(catalog.Topic) record.Position, error) {
	whole, err := e.Loss(to)
	cuts := make(map[uint64]record.Position)
	plan := e.planner(e.changedLimits(to), clock.Time{Now: e.cfg.Clock.Now()}, isExempt).Decide(ctx)
	for _, c := range plan.Cuts {
		cuts[c.Topic] = c.Floor
	}
	err = cmp.Or(err, plan.Err)
	return func(t catalog.Topic) record.Position {
		switch {
		case t.Config.HasOwnRetention() || isExempt(t.Name):
			return t.Floor
		case whole.Records() == 0 || DeadAge(e.cfg.Catalog, t.Name) > 0:
			return max(t.Floor, cuts[t.ID])
		}
		if pinsJobs(&t) {
			limit, _ := cutLimit(e.cfg.Catalog, t) // with an error, the result is too low
			return max(t.Floor, cuts[t.ID], min(whole.To, limit))
		}
		return max(t.Floor, cuts[t.ID], whole.To)
	}, err
}

// changedLimits returns a copy of to in which each limit that equals the current one is 0.
func (e *Enforcer) changedLimits(to Limits) Limits {
	current := e.Limits()
	if to.Age == current.Age {
		to.Age = 0
	}
	if to.Bytes == current.Bytes {
		to.Bytes = 0
	}
	return to
}
