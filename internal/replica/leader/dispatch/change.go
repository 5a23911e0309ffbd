package dispatch

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Change is a request to create, configure, rewind or delete a consumer.
type Change struct {
	Op          entry.ConsumerOp
	Offset      *record.Offset // where a new or rewound consumer begins; nil: at the lowest
	QueueConfig record.QueueConfig
	Fields      record.QueueFields // which fields of QueueConfig to apply
	// Time is an append time that replaces Offset.
	Time *int64
	// Offsets replace both. They go by the numbers of the partitions, and one that is newer than the list gets 0.
	Offsets []uint64

	sparesOpen bool // Time places the consumer no further than the stable offset
	isWhole    bool // it also covers the partitions that the topic gets while the entry is in flight
}

// Change commits c, and returns the consumer as it is afterwards; nil after entry.Remove. An offset outside the
// topic gives a *commitlog.OutOfRangeError.
func (d *Dispatcher) Change(ctx context.Context, caller Caller, name record.Consumer, c Change) (*machine.Consumer, error) {
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return nil, err
	}
	if c.Op == entry.Remove {
		if err := t.checkRemoval(ctx, name); err != nil {
			return nil, err
		}
	}
	return t.changeOne(ctx, caller, name, c)
}

func (t *term) changeOne(ctx context.Context, caller Caller, name record.Consumer, c Change) (*machine.Consumer, error) {
	defer t.watchRate(name, c)()
	r, err := t.change(ctx, caller, name, c)
	if err == nil && r.Consumer != nil {
		t.searchBacklog(ctx, r.Consumer, 1) // Sweep does the rest
	}
	return r.Consumer, err
}

// watchRate tells a queue's token bucket of a change of its rate, until the caller calls end. Without a receiver, the bucket would
// learn neither the old limit nor when it has changed.
func (t *term) watchRate(name record.Consumer, c Change) (end func()) {
	if c.Fields&(record.SetsRateLimit|record.SetsRatePeriod|record.SetsRateBurst) == 0 {
		return func() {}
	}
	release := t.holdQueue(name)
	t.noteRate(name)
	return func() {
		t.noteRate(name)
		release()
	}
}

// AllowImplicitQueues sets whether Receive creates a missing queue, which it does at first. Change always may.
func (d *Dispatcher) AllowImplicitQueues(isAllowed bool) { d.forbidsImplicitQueues.Store(!isAllowed) }

// mayCreateByUse reports whether a call that needs a missing consumer may create it (Q14).
func (t *term) mayCreateByUse(name record.Consumer) bool {
	if !name.Queue {
		return true
	}
	first, _ := t.topics.Find(record.BaseTopic(name.Topic))
	return !t.forbidsImplicitQueues.Load() && !first.DeletedQueues.Has(name.Name)
}

// ensure returns a consumer, and creates it if it does not exist. If several workers start together, one proposes the
// entry that creates it, and the others wait.
func (t *term) ensure(ctx context.Context, caller Caller, name record.Consumer) (catalog.ConsumerView, error) {
	for {
		if r, err := t.lookup(name); err != nil || r.Consumer != nil {
			return r, err
		}
		if !t.mayCreateByUse(name) {
			return catalog.ConsumerView{}, refusal(name, machine.NoConsumer)
		}
		release, err := t.claimCreation(ctx, name)
		if err != nil {
			return catalog.ConsumerView{}, err
		}
		if release != nil {
			r, err := t.change(ctx, caller, name, Change{Op: entry.Ensure})
			release()
			return r, err
		}
	}
}

// claimCreation lets the caller create a consumer until it calls release. If another call has that claim, it waits for its end,
// and returns nil.
func (t *term) claimCreation(ctx context.Context, name record.Consumer) (release func(), _ error) {
	ended := make(chan struct{})
	if other, isBusy := t.creating.LoadOrStore(name, ended); isBusy {
		return nil, t.await(ctx, time.Time{}, other.(chan struct{}))
	}
	return func() {
		// Delete before waking the others. After a failure they would otherwise spin on the closed channel.
		t.creating.Delete(name)
		close(ended)
	}, nil
}

// newEntry returns the entry for c, without its offsets.
func (c *Change) newEntry(caller Caller, name record.Consumer, topicID uint64) (entry.ConsumerChange, error) {
	// TopicID keeps the change from applying to a new topic of the same name, for which its offset was not checked.
	change := entry.ConsumerChange{Op: c.Op, Progress: entry.Progress{Consumer: name}, TopicID: topicID, Creator: caller.Creator, IsWhole: c.isWhole}
	if !name.Queue {
		return change, nil
	}
	change.QueueConfig = record.DefaultQueueConfig().With(c.QueueConfig, c.Fields)
	change.Fields = c.Fields
	change.IsByReader = caller.IsReader
	err := checkSchedule(&change.QueueConfig)
	return change, err
}

func (t *term) change(ctx context.Context, caller Caller, name record.Consumer, c Change) (catalog.ConsumerView, error) {
	r, err := t.lookup(name)
	if err != nil {
		return r, err
	}
	change, err := c.newEntry(caller, name, r.Topic.ID)
	if err != nil {
		return r, err
	}
	change.Committed = t.inheritedCommit(c.Op, name)
	canRewind := r.Consumer != nil || !name.Queue // a rewind creates a cursor, but no queue
	switch {
	case c.Op == entry.Ensure && r.Consumer != nil:
		// If the consumer is deleted meanwhile, an Ensure would create it again at offset 0.
		change.Op = entry.Configure
	case c.Op == entry.Ensure || c.Op == entry.Rewind && canRewind:
		change.Next, err = t.findStart(ctx, &r, c)
		if !name.Queue {
			change.Clean = t.topics.KeysOf(r.Topic.ID).Clean
		}
	case r.Consumer == nil:
		err = refusal(name, machine.NoConsumer)
	}
	if err != nil {
		return r, err
	}
	v, err := t.raft.Change(ctx, change)
	switch {
	case err != nil:
		return r, err
	case v != machine.Accepted || c.Op == entry.Remove:
		return catalog.ConsumerView{}, refusal(name, v)
	}
	// The change has taken effect, so it is reported as a success even if the term has ended.
	r, _ = t.topics.Consumers.Find(name)
	if r.Consumer == nil {
		return r, refusal(name, machine.Moved)
	}
	return r, nil
}

// findStart returns where c puts a consumer in one partition. Only c.Offset is refused below the lowest offset, since retention may
// just have passed any other point. The end is the stable offset, or the consumer would skip the records of a later commit.
func (t *term) findStart(ctx context.Context, view *catalog.ConsumerView, c Change) (record.Offset, error) {
	if c.isAtOffset() {
		return t.startOffset(view, c.Offset)
	}
	lowest, err := t.startOffset(view, nil)
	if err != nil {
		return 0, err
	}
	offset, err := t.offsetIn(ctx, view.Topic, c)
	isEnd := c.Offsets == nil && c.Time != nil && *c.Time == math.MaxInt64
	if isEnd || c.sparesOpen {
		offset = min(offset, view.Topic.ReadEnd())
	}
	return max(lowest, offset), err
}

func (c *Change) isAtOffset() bool { return c.Offset != nil && c.Time == nil && c.Offsets == nil }

// offsetIn returns the offset that the Offsets or the Time of c mean in one partition, or 0 if c has neither.
func (t *term) offsetIn(ctx context.Context, topic catalog.Topic, c Change) (record.Offset, error) {
	if c.Offsets == nil {
		return t.offsetAt(ctx, topic, *cmp.Or(c.Time, new(int64)))
	}
	return t.topics.OffsetOfPartition(topic, c.Offsets, c.isWhole)
}

// startOffset returns the offset at which a consumer of the topic begins: the given one, or the topic's lowest if it is
// nil. An offset outside the topic is an error. Only an existing queue can go below the floor, where it keeps its own pinned jobs.
func (t *term) startOffset(view *catalog.ConsumerView, offset *record.Offset) (record.Offset, error) {
	topic := view.Topic
	var from record.Offset
	if offset != nil && *offset <= topic.Next {
		from = *offset
	}
	lowest, err := t.topics.Records.ReadableFrom(topic, from)
	if view.Consumer == nil {
		// The records below Pins.To stay only for the queues that have their jobs already (Q3).
		lowest = max(lowest, topic.Pins.To)
	}
	switch {
	case err != nil || offset == nil:
		return lowest, err
	case *offset < lowest || *offset > topic.Next:
		return 0, &commitlog.OutOfRangeError{Offset: uint64(*offset), Lowest: uint64(lowest), Next: uint64(topic.Next)}
	case view.Consumer != nil && view.Consumer.Queue && topic.HasPins() && *offset == topic.Pins.To && *offset < topic.Next:
		// Readers know this offset as the topic's start, and get it for any earlier time. The caller wants all jobs again, and
		// not to lose the pinned ones.
		return t.topics.Records.ReadableFrom(topic, 0)
	}
	return *offset, nil
}
