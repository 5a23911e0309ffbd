package client

import (
	"context"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Gaps returns the ranges of offsets that a partition has left out, since a restore or a failover may have lost their records.
// Readers pass them by themselves. A program needs them only to count offsets.
func (t *Topic) Gaps(ctx context.Context) ([]*logv1.OffsetRange, error) {
	res, err := t.client.topics.GetOffsets(ctx, &logv1.TopicOffsetsRequest{Topic: t.name})
	return res.GetGaps(), err
}
