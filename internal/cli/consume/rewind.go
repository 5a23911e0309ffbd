package consume

import (
	"context"
	"errors"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// RewindRetained rewinds a queue to an offset or, if retention has passed that, to the lowest one that the queue can read.
func RewindRetained(ctx context.Context, q *client.Queue, offset uint64) (*logv1.Queue, error) {
	state, err := q.Rewind(ctx, offset)
	if info, ok := apierr.From(err); ok {
		if outside, ok := errors.AsType[apierr.OutOfRange](info.Err()); ok && offset < outside.Lowest {
			return q.Rewind(ctx, outside.Lowest)
		}
	}
	return state, err
}
