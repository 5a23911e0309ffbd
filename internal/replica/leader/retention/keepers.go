package retention

import (
	"context"
	"errors"
	"maps"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// keepParallel is how many topics the leader checks at a time, so that their entries share commits.
const keepParallel = 16

// keepers has a keeper for each topic with keep_unfinished, for one term.
type keepers struct {
	leader
	term   uint64 // 0: the node does not lead
	byName map[string]*keeper
	agenda *catalog.Agenda
}

// keepUnfinished runs the keepers while the node leads, until ctx ends.
func (l leader) keepUnfinished(ctx context.Context) {
	all := &keepers{leader: l, byName: make(map[string]*keeper), agenda: catalog.NewAgenda(l.cfg.Catalog, catalog.WithKeep)}
	defer all.begin(0)
	lead.Repeat(ctx, roundPeriod, func(ctx context.Context) {
		l.keeperRounds.Begin()
		term, isLeader := l.node.Term()
		if !isLeader {
			all.begin(0)
			l.keeperRounds.End(true)
			return
		}
		all.begin(term)
		l.beginTerm(term, l.node.Now().Now)
		isComplete := all.round(ctx)
		l.keeperRounds.End(isComplete)
	})
}

// begin drops the keepers of another term.
func (ks *keepers) begin(term uint64) {
	if term == ks.term {
		return
	}
	for name := range ks.byName {
		ks.drop(name)
	}
	ks.term = term
	ks.agenda.Reset()
}

func (ks *keepers) drop(name string) {
	if k := ks.byName[name]; k != nil {
		ks.starts.withdraw(byKeeper, k.topic.ID)
	}
	ks.metrics.ratio.DeleteLabelValues(name)
	ks.metrics.full.DeleteLabelValues(name)
	delete(ks.byName, name)
}

// round checks the topics that have changed, or whose time has come. It reports whether no check has failed or paused.
func (ks *keepers) round(ctx context.Context) (isComplete bool) {
	now := ks.node.Now()
	var due []*keeper
	for _, name := range ks.agenda.Due(now.Now, maps.Keys(ks.byName)) {
		if k := ks.update(name); k != nil {
			due = append(due, k)
		}
	}
	if len(due) == 0 {
		return true
	}
	var g errgroup.Group
	g.SetLimit(keepParallel)
	outdated := ks.cfg.Outdated()
	for _, k := range due {
		limits := k.ownLimits()
		if _, isOutdated := outdated[k.topic.Name]; isOutdated {
			limits = Limits{} // these limits would delete what the topic's block is about to keep
		} else if now.IsInDoubt {
			limits.Age = 0 // a wrong clock would expire young records (I37)
		}
		g.Go(func() error { return k.check(ctx, limits, now) })
	}
	if err := g.Wait(); err != nil { // the next round decides anew
		ks.cfg.Logger.Debug("the leader could not apply retention to a topic with keep_unfinished", "err", err)
	}
	isComplete = true
	for _, k := range due {
		isComplete = isComplete && k.isSettled
		if at, isNeeded := k.nextCheck(now); isNeeded {
			ks.agenda.At(k.topic.Name, at)
		}
	}
	return isComplete
}

// update returns a topic's keeper with the topic's current state, or nil if there is nothing to check.
func (ks *keepers) update(name string) *keeper {
	t, err := ks.cfg.Catalog.Find(name)
	if errors.Is(err, catalog.ErrRestoring) {
		ks.agenda.Again(name)
		return nil
	}
	if err != nil || t.FloorKey().Age != machine.KeepAge {
		ks.drop(name)
		return nil
	}
	k := ks.byName[name]
	if k == nil || k.topic.ID != t.ID {
		ks.drop(name)
		k = &keeper{
			leader: ks.leader, fullSince: time.Now(), unfinished: catalog.JobSizer{Before: jobs.Dead},
			withDead: catalog.JobSizer{Before: jobs.Finished}, pinned: catalog.JobSizer{Before: jobs.Finished},
		}
		ks.byName[name] = k
	}
	k.topic = t.NoWait() // a later round finds the records cached
	return k
}
