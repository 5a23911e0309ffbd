package client

import (
	"context"

	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// FollowWhole follows all partitions in batches, from a bookmark on.
func FollowWhole(ctx context.Context, t *Topic, bookmark string, fn func(*logv1.Record) error) error {
	whole := t.whole(scan.Query{}, true)
	whole.Bookmark = bookmark
	return followWhole(ctx, whole, func(_ scan.Step, rec *logv1.Record) error { return fn(rec) })
}
