package client

import (
	"context"

	"github.com/logd-io/logd/internal/clients/jobrange"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// RewindTo is like Rewind for a Bound. The zero Bound is the lowest offset, and BeforeEnd(0) is the end, or the first
// record of an open Kafka transaction. These two and AtTime move the cursor in all partitions at once. Other bounds
// need the name of one partition.
func (c *Cursor) RewindTo(ctx context.Context, to Bound) (*logv1.Cursor, error) {
	move := jobrange.Move{Kind: jobrange.CursorRewind, Topic: c.topic, Name: c.name}
	if err := move.Locate(ctx, jobrange.Over(c.client.Conn()), to.at); err != nil {
		return nil, err
	}
	return c.client.topics.RewindCursor(ctx, move.CursorRequest())
}
