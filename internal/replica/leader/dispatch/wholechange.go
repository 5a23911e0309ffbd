package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// inPartition returns the consumer of one partition, for a name with a bare topic.
func inPartition(name record.Consumer, partition int) record.Consumer {
	name.Topic = record.RowName(name.Topic, partition)
	return name
}

func partitionOf(row string) int {
	_, partition, _ := record.SplitPartition(row)
	return partition
}

// lookupAll is lookup for each row of a bare topic.
func (t *term) lookupAll(ctx context.Context, name record.Consumer) ([]catalog.ConsumerView, error) {
	views, err := t.topics.Consumers.Rows(ctx, name)
	switch {
	case t.current.Load() != t:
		return nil, t.raft.Refusal()
	case errors.Is(err, catalog.ErrNotFound):
		return nil, refusal(name, machine.NotFound)
	}
	return views, err
}

// consumersIn returns the consumers that exist.
func consumersIn(views []catalog.ConsumerView) (all []*machine.Consumer) {
	for i := range views {
		if views[i].Consumer != nil {
			all = append(all, views[i].Consumer)
		}
	}
	return all
}

// ChangeAll is Change for all partitions of a bare topic, in one entry. It returns the consumer of each partition that has one. If
// there are several partitions, an offset that would take effect gives a *catalog.PartitionedError.
func (d *Dispatcher) ChangeAll(ctx context.Context, caller Caller, name record.Consumer, c Change) ([]*machine.Consumer, error) {
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return nil, err
	}
	c.isWhole = true
	if d.topics.Partitions(name.Topic) == 1 {
		only, err := t.changeOne(ctx, caller, name, c)
		if err != nil || only == nil {
			return nil, err
		}
		return []*machine.Consumer{only}, nil
	}
	views, err := t.lookupAll(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := t.changeRows(ctx, caller, name, c, views); err != nil || c.Op == entry.Remove {
		return nil, err
	}
	// The change has taken effect, so it is reported as a success even if the term has ended.
	views, _ = d.topics.Consumers.Rows(ctx, name)
	all := consumersIn(views)
	if all == nil {
		return nil, cmp.Or(context.Cause(ctx), refusal(name, machine.Moved))
	}
	searches := maxSearches // Sweep does the rest
	for _, consumer := range all {
		searches = t.searchBacklog(ctx, consumer, searches)
	}
	return all, nil
}

// checkRemoval refuses to delete a consumer from one of several partitions that all have it (Q11).
func (t *term) checkRemoval(ctx context.Context, row record.Consumer) error {
	name := row
	name.Topic = record.BaseTopic(row.Topic)
	if _, err := t.lookup(row); err != nil || t.topics.Partitions(name.Topic) <= 1 {
		return err
	}
	views, err := t.lookupAll(ctx, name)
	if err != nil || len(consumersIn(views)) < len(views) {
		return err
	}
	return &record.InvalidError{Field: "topic", Why: fmt.Sprintf(
		"all %d partitions have %s, so its consumers would create it again in this one, and repeat its records; "+
			"delete it from all with the topic name %q, or rewind it in this partition", len(views), name, name.Topic)}
}

// changeRows commits a whole change, given the result of lookupAll.
func (t *term) changeRows(ctx context.Context, caller Caller, name record.Consumer, c Change, views []catalog.ConsumerView) error {
	defer t.watchRate(name, c)()
	change, err := c.newEntry(caller, name, views[0].Topic.ID)
	if err != nil {
		return err
	}
	change.Committed = t.inheritedCommit(c.Op, name)
	existing := len(consumersIn(views))
	change.MustExist = c.Op == entry.Ensure && existing > 0
	switch {
	case c.Op == entry.Ensure && existing == len(views):
		change.Op = entry.Configure
	case c.Op != entry.Ensure && c.Op != entry.Rewind:
	case c.isAtOffset():
		return &catalog.PartitionedError{Topic: name.Topic}
	default:
		starts, err := t.findStarts(ctx, name, views, c)
		if err != nil {
			return err
		}
		change.Next = starts[0].Next
		change.Clean = starts[0].Clean
		change.Starts = starts[1:]
	}
	v, err := t.raft.Change(ctx, change)
	return cmp.Or(err, refusal(name, v))
}

// findStarts is findStart for each partition.
func (t *term) findStarts(ctx context.Context, name record.Consumer, views []catalog.ConsumerView, c Change) ([]entry.PartitionStart, error) {
	last := partitionOf(views[len(views)-1].Topic.Name)
	if err := inPartition(name, last).Check(); err != nil {
		return nil, err
	}
	starts := make([]entry.PartitionStart, last+1)
	return starts, inParallel(len(views), func(i int) (err error) {
		view := &views[i]
		start := &starts[partitionOf(view.Topic.Name)]
		if !name.Queue {
			start.Clean = t.topics.KeysOf(view.Topic.ID).Clean
		}
		start.Next, err = t.findStart(ctx, view, c)
		return err
	})
}

// offsetAt returns an offset below which a topic has only the records that were appended before a time.
func (t *term) offsetAt(ctx context.Context, topic catalog.Topic, unixNano int64) (record.Offset, error) {
	switch {
	case unixNano <= 0:
		return 0, nil
	case unixNano == math.MaxInt64:
		return topic.Next, nil
	}
	return pack.Await(ctx, pack.MaxWait, func() (record.Offset, error) { return t.topics.Records.OffsetAt(topic.NoWait(), unixNano) })
}

// ensureAll is ensure for all partitions of a bare topic. A missing queue gets the settings of the first that exists.
func (t *term) ensureAll(ctx context.Context, caller Caller, name record.Consumer) ([]catalog.ConsumerView, error) {
	return t.addMissing(ctx, caller, name, true)
}

// addMissing is ensureAll. Unless mayBeNew is set, it refuses a consumer that no partition has.
func (t *term) addMissing(ctx context.Context, caller Caller, name record.Consumer, mayBeNew bool) ([]catalog.ConsumerView, error) {
	for {
		views, err := t.lookupAll(ctx, name)
		missing := slices.IndexFunc(views, func(v catalog.ConsumerView) bool { return v.Consumer == nil })
		switch {
		case err != nil || missing < 0:
			return views, err
		case consumersIn(views) == nil && (!mayBeNew || !t.mayCreateByUse(name)):
			return nil, refusal(name, machine.NoConsumer)
		case strings.HasSuffix(name.Topic, record.DeadSuffix): // another queue adds its rows at any time, so nobody could prepare them
		case !t.mayCreateByUse(name):
			name.Topic = t.topics.ShownName(views[missing].Topic.Name)
			return nil, refusal(name, machine.NoConsumer)
		}
		release, err := t.claimCreation(ctx, name)
		if release != nil {
			err = t.changeRows(ctx, caller, name, Change{Op: entry.Ensure, isWhole: true}, views)
			release()
		}
		if err != nil {
			return nil, err
		}
	}
}
