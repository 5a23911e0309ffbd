package client

import (
	"context"

	"github.com/logd-io/logd/internal/wire/placement"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Location is where a write has put a record.
type Location struct {
	// Partition is set if the write has the bare name of a topic with several partitions. The record then goes to the
	// partition of its key, and Offset counts within that.
	Partition *uint32
	Offset    uint64
}

// ProduceOptions are the terms of [Client.ProduceWith]. All are optional.
type ProduceOptions struct {
	RequestID string // as in [Client.ProduceBatch]
	Done      string // as in [Client.ProduceDone]
	Due       *Due   // as in [Client.Schedule]
}

// ProduceWith is [Client.ProduceBatch] with options. It returns the location of each record, by part.
func (c *Client) ProduceWith(ctx context.Context, opt ProduceOptions, parts ...*logv1.TopicRecords) ([][]Location, error) {
	res, err := c.produceParts(ctx, opt, parts)
	if err != nil {
		return nil, err
	}
	all := make([][]Location, len(parts))
	for i, part := range parts {
		all[i] = make([]Location, len(part.GetRecords()))
		placed, err := placement.Locations(res.GetPlacements(), i, len(all[i]))
		if err != nil {
			return nil, err
		}
		for n := range all[i] {
			if placed == nil {
				all[i][n].Offset = res.GetOffsets()[i] + uint64(n)
			} else {
				all[i][n] = Location{&placed[n].Partition, uint64(placed[n].Offset)}
			}
		}
	}
	return all, nil
}

// AppendKeysWith is [Client.AppendKeys], or with done [Client.AppendKeysDone]. It returns the location of each part's last record.
func (c *Client) AppendKeysWith(ctx context.Context, requestID, done string, parts ...*logv1.KeyRecords) ([]Location, error) {
	res, err := c.appendKeys(ctx, requestID, &logv1.AppendKeysRequest{Parts: parts, Done: done})
	if err != nil {
		return nil, err
	}
	last := make([]Location, len(parts))
	for i, offset := range res.GetOffsets() {
		last[i].Offset = offset
		last[i].Partition, _ = placement.Last(res.GetPlacements(), i)
	}
	return last, nil
}
