package dispatch

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// cursorWindow is the window of a cursor on a whole topic with keys.
type cursorWindow struct {
	mu     sync.Mutex // not held during a wait for memory or for the bucket
	window window     // guarded by mu
}

// cursorPlan says which records one look at a topic may deliver.
type cursorPlan struct {
	windowEnds
	partitions []catalog.Topic
	from       []record.Offset // the first unread offsets; nil if no record can need a window or a check
}

// visitInWindows is visitInTurn for a topic with keys. It keeps each key's order (D9), and refuses a value that would bring a
// deleted key back. changed has the partitions that may have got records since the last visit.
func (c *cursorCall) visitInWindows(ctx context.Context, changed []int) error {
	c.t.mu.Lock()
	state := &c.t.cursors.get(c.name, c.t.topics).window
	c.t.mu.Unlock()
	for ctx.Err() == nil {
		plan, err := pack.Await(ctx, pack.MaxWait, func() (cursorPlan, error) { return c.plan(ctx, state) })
		if err != nil {
			return err
		}
		partitions := changed
		if !plan.isOpen {
			partitions = plan.unfinished()
		}
		if err := c.visitInTurn(ctx, partitions, &plan.windowEnds); err != nil {
			return err
		}
		if c.result.Found {
			return c.boundBatch(ctx, &plan)
		}
		if plan.isOpen {
			return nil
		}
		// Compaction or retention has removed the rest of the window, so the cursor would never reach its ends.
		state.mu.Lock()
		state.window.forget()
		state.mu.Unlock()
	}
	return context.Cause(ctx)
}

func (c *cursorCall) plan(ctx context.Context, state *cursorWindow) (p cursorPlan, err error) {
	p.partitions, err = c.t.topics.Rows(c.name.Topic)
	if err != nil {
		return p, err
	}
	// The overlap is read after the ends of the partitions, so it accounts for every record below them.
	until := c.t.topics.Siblings(p.partitions[0].ID).End
	if until > 0 || slices.ContainsFunc(p.partitions, hasRevivedKeys) {
		p.from, err = c.unreadOffsets(ctx, len(p.partitions))
		if err != nil {
			return p, err
		}
	}
	memory := membudget.From(ctx).Reserve(membudget.Responses)
	defer memory.Release()
	if err := memory.WaitBriefly(ctx, c.t.readBytes(c.name.Topic)); err != nil {
		return p, err
	}
	state.mu.Lock()
	defer state.mu.Unlock()
	p.windowEnds, err = state.window.update(c.t.topics, p.partitions, p.from, until)
	return p, err
}

func hasRevivedKeys(t catalog.Topic) bool { return t.Keys.Partition.RevivedBefore > 0 }

// unreadOffsets returns the cursor's first unread offset in each partition.
func (c *cursorCall) unreadOffsets(ctx context.Context, count int) ([]record.Offset, error) {
	from := make([]record.Offset, count)
	for partition := range from {
		r, err := c.open(ctx, inPartition(c.name, partition))
		if err != nil {
			return nil, err
		}
		if r.Consumer != nil {
			_, from[partition] = c.t.cursorState(r.Consumer)
		}
	}
	return from, nil
}

// unfinished returns the partitions that have yet to reach their ends.
func (p *cursorPlan) unfinished() (partitions []int) {
	for partition, offset := range p.from {
		if offset < p.of(partition) {
			partitions = append(partitions, partition)
		}
	}
	return partitions
}

// mayReviveKeys reports whether an unread record lies below its partition's RevivedBefore.
func (p *cursorPlan) mayReviveKeys() bool {
	for partition, offset := range p.from {
		if offset < p.partitions[partition].Keys.Partition.RevivedBefore {
			return true
		}
	}
	return false
}

// boundBatch says how far the caller may read on after the record in c.result, or refuses that record.
func (c *cursorCall) boundBatch(ctx context.Context, plan *cursorPlan) error {
	partition := partitionOf(c.result.Done.Topic)
	c.result.BatchEnd = plan.of(partition)
	// The window knows no compacted record, so a node that still has one could put it ahead of an older record of its key.
	maySpanHoles := !plan.isOpen && c.result.Done.Offset < min(c.result.BatchEnd, c.t.topics.KeysOf(plan.partitions[partition].ID).Through)
	if maySpanHoles && c.t.HaveMembersSwapped != nil && !c.t.HaveMembersSwapped(ctx) {
		c.result.BatchEnd = c.result.Done.Offset
	}
	// A client may ignore batch_end. With batch tokens, it would read all partitions to their ends with streams.
	c.result.BatchTokens = plan.isOpen && !plan.mayReviveKeys()
	if c.result.Done.Offset > c.t.topics.KeysOf(plan.partitions[partition].ID).Partition.RevivedBefore {
		return nil
	}
	end, err := pack.Await(ctx, pack.MaxWait, func() (record.Offset, error) { return c.safeEnd(ctx, plan.partitions, partition) })
	c.result.BatchEnd = min(c.result.BatchEnd, end)
	c.result.BatchTokens = false
	return err
}

// safeRange has offsets of one partition that bring no deleted key back. It saves looking each key up in each call.
type safeRange struct {
	topicID  uint64
	floorSum record.Position // of all partitions. A further cut may take the later record that has made a value safe
	from, to record.Offset
}

// safeRangeBytes is how many bytes of records one call checks.
const safeRangeBytes = 256 << 10

// safeEnd returns an offset up to which the records from that in c.result on bring no deleted key back. If that record itself
// does, it returns a *catalog.RevivedKeyError.
func (c *cursorCall) safeEnd(ctx context.Context, partitions []catalog.Topic, partition int) (record.Offset, error) {
	topic := partitions[partition]
	offset := c.result.Done.Offset - 1
	safe := safeRange{topicID: topic.ID, from: offset, to: offset}
	for i := range partitions {
		safe.floorSum += partitions[i].Floor
	}
	c.t.mu.Lock()
	cur := c.t.cursors.get(c.result.Done.Consumer, c.t.topics)
	known := cur.safe
	c.t.mu.Unlock()
	if known.topicID == safe.topicID && known.floorSum == safe.floorSum && known.from <= offset && offset < known.to {
		return known.to, nil
	}
	memory := membudget.From(ctx).Reserve(membudget.Responses)
	defer memory.Release()
	if err := memory.WaitBriefly(ctx, c.t.readBytes(topic.Name)); err != nil {
		return 0, err
	}
	batches, err := c.t.topics.Records.ReadFrom(topic.NoWait(), offset, safeRangeBytes, func(n int) []byte { return make([]byte, n) })
	if _, gone := lostToRetention(err); gone {
		return 0, catalog.ErrRestoring // the retry skips the record
	}
	for i := 0; i < len(batches) && err == nil; i++ {
		err = c.t.topics.Keys.CheckRevived(topic.ID, &batches[i])
		if err == nil {
			safe.to = batches[i].Next()
		}
	}
	if revived, ok := errors.AsType[*catalog.RevivedKeyError](err); ok {
		safe.to = revived.Offset
	}
	if safe.to == offset {
		return 0, err
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	cur.safe = safe
	return safe.to, nil
}
