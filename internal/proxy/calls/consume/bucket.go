package consume

import (
	"context"
	"time"

	"github.com/logd-io/logd/pkg/apierr"
)

// maxBucketWait exceeds the time in which a node's request to the bucket succeeds or fails.
const maxBucketWait = 25 * time.Second

// awaitBucket repeats a read that has reached the hold timeout while the nodes were fetching its records from the bucket.
func awaitBucket[T any](ctx context.Context, read func() (T, error)) (T, error) {
	end := time.Now().Add(maxBucketWait)
	for {
		got, err := read()
		if err == nil {
			return got, nil
		}
		info, _ := apierr.From(err)
		deadline, hasDeadline := ctx.Deadline()
		isOutOfTime := time.Now().After(end) || hasDeadline && time.Until(deadline) < time.Second
		if info.Metadata[apierr.KeyBucket] != string(apierr.BucketSlow) || isOutOfTime {
			return got, err
		}
	}
}
