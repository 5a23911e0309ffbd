package dispatch

import (
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxParallel is on how many partitions a call works at a time. Their marks share entries.
const maxParallel = 32

// inParallel calls do for each index below n, and returns the first error.
func inParallel(n int, do func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(maxParallel)
	for i := range n {
		g.Go(func() error { return do(i) })
	}
	return g.Wait()
}

// JobsOfAll is Jobs for a bare topic, by partition and offset. The offset from lies in the given partition. Without one, an offset
// above 0 gives a *catalog.PartitionedError if there are several.
func (d *Dispatcher) JobsOfAll(ctx context.Context, name record.Consumer, partition *uint32, from record.Offset, limit int, states ...jobs.State) (list []Job, more bool, _ error) {
	bytesLeft := maxResponseBytes
	err := d.inspectEach(ctx, name, partition, from, func(in *inspection, number *uint32, from record.Offset) (isFull bool, err error) {
		var page []Job
		page, more, err = in.page(ctx, from, limit-len(list), bytesLeft, states)
		for _, j := range page {
			j.Partition = number
			bytesLeft -= len(j.Record)
			list = append(list, j)
		}
		return more, err
	})
	return list, more, err
}

// partitionVisitor reads the jobs of one partition from an offset on. number is nil if the topic has only one partition.
type partitionVisitor func(in *inspection, number *uint32, from record.Offset) (isFull bool, _ error)

// inspectEach visits the partitions of a bare topic that have the queue, until a page is full. It begins as JobsOfAll does.
func (d *Dispatcher) inspectEach(ctx context.Context, name record.Consumer, partition *uint32, from record.Offset, visit partitionVisitor) error {
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return err
	}
	count := uint32(d.topics.Partitions(name.Topic))
	var first uint32
	switch {
	case count == 0:
		return refusal(name, machine.NotFound)
	case partition != nil:
		first = *partition
	case from > 0 && count > 1:
		return &catalog.PartitionedError{Topic: name.Topic}
	}
	absence := refusal(name, machine.NoConsumer)
	for i := range count {
		if i < first && absence == nil {
			continue
		}
		in, err := t.newInspection(ctx, inPartition(name, int(i)))
		if isRefusal(err, machine.NoConsumer) || isRefusal(err, machine.NotFound) {
			continue
		} else if err != nil {
			return err
		}
		absence = nil
		if i < first {
			continue
		} else if i > first {
			from = 0
		}
		var number *uint32
		if count > 1 {
			number = new(i)
		}
		if isFull, err := visit(in, number, from); isFull || err != nil {
			return err
		}
	}
	return absence
}

// RedriveAllDead is RedriveDead for each partition of a bare topic.
func (d *Dispatcher) RedriveAllDead(ctx context.Context, name record.Consumer) (uint64, error) {
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return 0, err
	}
	return t.changeJobsOfAll(ctx, name, func(view *catalog.ConsumerView) (uint64, error) { return d.RedriveDead(ctx, view.Consumer.Consumer) })
}

// changeJobsOfAll calls change for each partition that has the queue, and adds up the results.
func (t *term) changeJobsOfAll(ctx context.Context, name record.Consumer, change func(*catalog.ConsumerView) (uint64, error)) (uint64, error) {
	views, err := t.lookupAll(ctx, name)
	if err != nil {
		return 0, err
	}
	views = slices.DeleteFunc(views, func(v catalog.ConsumerView) bool { return v.Consumer == nil })
	if len(views) == 0 {
		return 0, refusal(name, machine.NoConsumer)
	}
	var total atomic.Uint64
	err = inParallel(len(views), func(i int) error {
		n, err := change(&views[i])
		total.Add(n)
		return err
	})
	return total.Load(), err
}
