package retention

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/internal/lead"
	"github.com/logd-io/logd/pkg/replica/jobs"
)

// keepParallel is how many topics the leader checks at a time, so that their entries share commits.
const keepParallel = 16

// keepUnfinished runs a keeper for each topic with keep_unfinished while the node leads, until ctx ends.
func (l leader) keepUnfinished(ctx context.Context) {
	keepers := make(map[uint64]*keeper)
	defer l.updateKeepers(keepers, nil, 0)
	lead.Repeat(ctx, roundPeriod, func(ctx context.Context) {
		var ids []uint64
		term, isLeader := l.node.Term()
		if isLeader {
			ids = l.cfg.Catalog.Keeping()
		}
		l.updateKeepers(keepers, ids, term)
		if len(keepers) > 0 {
			l.checkKeepers(ctx, keepers)
		}
	})
}

func (l leader) checkKeepers(ctx context.Context, keepers map[uint64]*keeper) {
	var g errgroup.Group
	g.SetLimit(keepParallel)
	now := l.node.Now()
	outdated := l.cfg.Outdated()
	for _, k := range keepers {
		limits := Limits{Age: k.topic.Config.RetainAge, Bytes: k.topic.Config.RetainSize}
		if _, isOutdated := outdated[k.topic.Name]; isOutdated {
			limits = Limits{} // these limits would delete what the topic's block is about to keep
		} else if now.IsInDoubt {
			limits.Age = 0 // a wrong clock would expire young records (I37)
		}
		g.Go(func() error { return k.check(ctx, limits, now) })
	}
	if err := g.Wait(); err != nil { // the next round decides anew
		l.cfg.Logger.Debug("the leader could not apply retention to a topic with keep_unfinished", "err", err)
	}
}

// updateKeepers leaves a keeper of the term for each of the topics, with its current state.
func (l leader) updateKeepers(keepers map[uint64]*keeper, ids []uint64, term uint64) {
	slices.Sort(ids)
	for id, k := range keepers {
		if _, ok := slices.BinarySearch(ids, id); !ok || k.term != term {
			l.metrics.ratio.DeleteLabelValues(k.topic.Name)
			l.metrics.full.DeleteLabelValues(k.topic.Name)
			delete(keepers, id)
		}
	}
	for _, id := range ids {
		t, err := l.cfg.Catalog.FindID(id)
		if err != nil {
			continue
		}
		if keepers[id] == nil {
			keepers[id] = &keeper{
				leader: l, term: term, fullSince: time.Now(), unfinished: catalog.JobSizer{Before: jobs.Dead},
				withDead: catalog.JobSizer{Before: jobs.Finished}, pinned: catalog.JobSizer{Before: jobs.Finished},
			}
		}
		keepers[id].topic = t.NoWait() // a later round finds the records cached
	}
}
