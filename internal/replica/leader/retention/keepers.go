package retention

import (
	"context"
	"errors"
	"maps"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// keepParallel is how many topics the leader checks at a time, so that their entries share commits.
const keepParallel = 16

// keepers has a keeper for each partition that spares jobs, for one term.
type keepers struct {
	leader
	term    uint64 // 0: the node does not lead
	byName  map[string]*keeper
	holders map[string]*keeper // those without keep_unfinished that are full, or whose jobs hold any bytes
	agenda  *catalog.Agenda

	limits Limits // the cluster's, in the last round
	// nearsSize says that the files have reached half of the cluster's size in this term. Before that, jobs cannot fill it,
	// and need no measuring.
	nearsSize bool
}

// keepUnfinished runs the keepers while the node leads, until ctx ends.
func (l leader) keepUnfinished(ctx context.Context) {
	all := &keepers{
		leader: l, byName: make(map[string]*keeper), holders: make(map[string]*keeper), agenda: catalog.NewAgenda(l.cfg.Catalog, catalog.WithKeep),
	}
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
		l.beginTerm(term)
		l.noteWaits()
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
	ks.nearsSize = false
	ks.pinnedBytes.Store(0)
	ks.agenda.Reset()
}

func (ks *keepers) drop(name string) {
	if k := ks.byName[name]; k != nil {
		ks.starts.withdraw(byKeeper, k.topic.ID)
		k.dropMetrics()
	}
	delete(ks.holders, name)
	delete(ks.byName, name)
}

// round checks the topics that have changed, or whose time has come. It reports whether no check has failed or paused.
func (ks *keepers) round(ctx context.Context) (isComplete bool) {
	now := ks.node.Now()
	b := basis{term: ks.term, limits: ks.agreedLimits()}
	ks.follow(b.limits)
	var due []*keeper
	for _, name := range ks.agenda.Due(now.Now, maps.Keys(ks.byName)) {
		if k := ks.update(name); k != nil {
			due = append(due, k)
		}
	}
	if err := errors.Join(ks.checkAll(ctx, b, due, now), ks.relieve(ctx, b, now)); err != nil { // the next round decides anew
		ks.cfg.Logger.Debug("the leader could not apply retention to a topic that spares jobs", "err", err)
	}
	isComplete = true
	for _, k := range due {
		isComplete = isComplete && k.isSettled
		if at, isNeeded := k.nextCheck(k.limitsUnder(b.limits), now); isNeeded {
			ks.agenda.At(k.topic.Name, at)
		}
	}
	return isComplete
}

// follow makes all topics due if the cluster's limits have changed, or if its size begins to matter.
func (ks *keepers) follow(limits Limits) {
	nearsSize := limits.Bytes > 0 && ks.nearsSize
	if limits.Bytes > 0 && !nearsSize {
		v := ks.cfg.Catalog.View()
		nearsSize = v.Runs.Size()+ks.logBytesFrom(v.LogFloor()) > limits.Bytes/2
	}
	if limits != ks.limits || nearsSize != ks.nearsSize {
		ks.limits, ks.nearsSize = limits, nearsSize
		ks.agenda.Reset()
	}
}

func (ks *keepers) checkAll(ctx context.Context, b basis, due []*keeper, now clock.Time) error {
	if len(due) == 0 {
		return nil
	}
	var g errgroup.Group
	g.SetLimit(keepParallel)
	outdated := ks.cfg.Outdated()
	for _, k := range due {
		in := keepInputs{limits: k.limitsUnder(b.limits), sharesSize: ks.nearsSize && !k.topic.Config.HasOwnRetention()}
		if _, isOutdated := outdated[k.topic.Name]; isOutdated {
			in = keepInputs{} // these limits would delete what the topic's block is about to keep
			ks.agenda.Again(k.topic.Name)
		} else if now.IsInDoubt {
			in.limits.Age = 0 // a wrong clock would expire young records (I37)
		}
		g.Go(func() error { return k.check(ctx, b, in, now) })
	}
	err := g.Wait()
	for _, k := range due {
		if !k.topic.Config.KeepUnfinished && (k.topic.IsFull || k.holding != holding{}) {
			ks.holders[k.topic.Name] = k
			continue
		}
		delete(ks.holders, k.topic.Name)
		if !k.topic.Config.KeepUnfinished {
			k.dropMetrics()
		}
	}
	return err
}

// update returns a topic's keeper with the topic's current state, or nil if there is nothing to check.
func (ks *keepers) update(name string) *keeper {
	t, err := ks.cfg.Catalog.Find(name)
	if errors.Is(err, catalog.ErrRestoring) {
		ks.agenda.Again(name)
		return nil
	}
	if err != nil || !t.SparesJobs() {
		ks.drop(name)
		return nil
	}
	k := ks.byName[name]
	if k == nil || k.topic.ID != t.ID {
		ks.drop(name)
		k = &keeper{leader: ks.leader, fullSince: time.Now()}
		ks.byName[name] = k
	}
	k.topic = t.NoWait() // a later round finds the records cached
	return k
}
