package dispatch

import (
	"context"

	"github.com/logd-io/logd/internal/wire/record"
)

// This file keeps each key's order before format 5, one record at a time. From then on, windowcursor.go does that.

// cursorHead says that a partition's records from an offset on lie at or after a position. It saves reading each partition in each call.
type cursorHead struct {
	epoch    uint64
	offset   record.Offset
	position record.Position
}

// visitWithoutWindows is visitInTurn for a topic without keys, or before format 5.
func (c *cursorCall) visitWithoutWindows(ctx context.Context, partitions []int) error {
	if err := c.visitInTurn(ctx, partitions, nil); err != nil || !c.result.Found {
		return err
	}
	return c.keepKeyOrder(ctx)
}

// keepKeyOrder replaces the record in c.result with the oldest unread one, if that may share its key with another partition (D9).
// It runs after the read, so that the overlap accounts for that record, and all older ones are visible.
func (c *cursorCall) keepKeyOrder(ctx context.Context) error {
	r, err := c.t.lookup(c.result.Done.Consumer)
	if err != nil || !r.Topic.HasPartitionedKeys() {
		return err
	}
	end := c.t.topics.Siblings(r.Topic.ID).End
	if end == 0 {
		return nil
	}
	for partition := range r.Topic.Config.PartitionCount() {
		if err := c.takeIfBefore(ctx, partition, min(end, c.result.recordPosition)); err != nil {
			return err
		}
	}
	if c.result.recordPosition < end {
		c.result.BatchTokens = false
	}
	return nil
}

// takeIfBefore makes a partition's next record the result, if it lies before a position.
func (c *cursorCall) takeIfBefore(ctx context.Context, partition int, before record.Position) error {
	r, err := c.open(ctx, inPartition(c.name, partition))
	if err != nil || r.Consumer == nil {
		return err
	}
	at := markAtCommit(r.Consumer)
	if at.Consumer == c.at.Consumer {
		at = c.at
	}
	cur, from := c.t.cursorState(r.Consumer)
	from = max(from, at.Offset)
	head := cur.head.Load()
	isLater := head != nil && head.epoch == at.Epoch && head.offset <= from && head.position >= before
	if isLater || from >= r.Topic.ReadEnd() {
		return nil
	}
	s := Step{Done: at}
	_, err = c.t.awaitStep(ctx, at, &s)
	if s.Found {
		cur.head.Store(&cursorHead{at.Epoch, from, s.recordPosition})
	}
	if err != nil || s.Found && s.recordPosition < before {
		c.result = s
	}
	return err
}
