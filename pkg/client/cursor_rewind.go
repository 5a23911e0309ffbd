package client

import (
	"context"

	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// RewindTo is like Rewind for a Bound. The zero Bound is the lowest offset, and BeforeEnd(0) is the end, or the first
// record of an open Kafka transaction. These two and AtTime move the cursor in all partitions at once. Other bounds
// need the name of one partition.
func (c *Cursor) RewindTo(ctx context.Context, to Bound) (*logv1.Cursor, error) {
	topic := c.client.Topic(c.topic)
	// The leader's end comes after every acknowledged record.
	described, err := topic.Describe(ctx)
	if err != nil {
		return nil, err
	}
	req := &logv1.RewindCursorRequest{Topic: c.topic, Cursor: c.name}
	end := described.GetNext() - described.GetUndecided()
	switch {
	case topiclist.IsSum(described) && jobrange.IsTime(to.at):
		req.Time = new(jobrange.UnixNano(to.at))
	case to.at.Last > 0 && !topiclist.IsSum(described):
		req.Offset, err = topic.OffsetOf(ctx, to)
		req.Offset = min(req.Offset, end)
	case to.at.Time.IsZero():
		req.Offset = to.at.Resolve(described.GetLowest(), end, 0)
		err = topiclist.CheckSingle(described)
	default:
		req.Offset, err = topic.OffsetAt(ctx, to.at.Time)
	}
	if err != nil {
		return nil, err
	}
	return c.client.topics.RewindCursor(ctx, req)
}
