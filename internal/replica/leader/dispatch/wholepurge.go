package dispatch

import (
	"cmp"
	"context"
	"math"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// purgeEnd returns where a purge ends: at the offsets of a preview, or else before an append time, or else at the end.
func purgeEnd(before *int64, offsets []uint64) Change {
	return Change{Time: cmp.Or(before, new(int64(math.MaxInt64))), Offsets: offsets}
}

// PurgeOne is PurgeAll for the name of one partition.
func (d *Dispatcher) PurgeOne(ctx context.Context, name record.Consumer, before *int64, offsets ...uint64) (uint64, error) {
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return 0, err
	}
	view, err := t.lookup(name)
	if err != nil {
		return 0, err
	}
	end, err := t.offsetIn(ctx, view.Topic, purgeEnd(before, offsets))
	if err != nil {
		return 0, err
	}
	return d.Purge(ctx, name, &end)
}

// PurgeAll is Purge for each partition of a bare topic. It cancels the jobs below the offsets of a preview, or else those that were
// appended before a time, or else those that exist when it begins.
func (d *Dispatcher) PurgeAll(ctx context.Context, caller Caller, name record.Consumer, before *int64, offsets ...uint64) (uint64, error) {
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return 0, err
	}
	to := purgeEnd(before, offsets)
	to.isWhole = true
	views, err := t.lookupAll(ctx, name)
	for i := 0; i < len(views) && err == nil && to.Offsets != nil; i++ { // one wrong offset must leave all partitions alone
		_, err = t.offsetIn(ctx, views[i].Topic, to)
	}
	if existing := len(consumersIn(views)); err == nil && 0 < existing && existing < len(views) {
		// The next worker would otherwise create the missing queues at the lowest offset, and run their backlog.
		create := Change{Op: entry.Ensure, Time: to.Time, Offsets: to.Offsets, sparesOpen: true, isWhole: true}
		err = t.changeRows(ctx, caller, name, create, views)
	}
	if err != nil {
		return 0, err
	}
	return t.changeJobsOfAll(ctx, name, func(view *catalog.ConsumerView) (uint64, error) {
		end, err := t.offsetIn(ctx, view.Topic, to)
		if err != nil {
			return 0, err
		}
		return d.Purge(ctx, view.Consumer.Consumer, &end)
	})
}
