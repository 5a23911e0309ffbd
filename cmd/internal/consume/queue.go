package consume

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// ResolveAtLeader returns the offset that s names. It uses the leader's offsets, so that "latest" comes after every acknowledged record.
func ResolveAtLeader(ctx context.Context, topic *client.Topic, s syntax.Start) (uint64, error) {
	t, err := topic.Describe(ctx)
	if err := cmp.Or(err, topiclist.CheckSingle(t)); err != nil {
		return 0, err
	}
	stable := t.GetNext() - t.GetUndecided()
	offset, err := resolve(ctx, topic, s, client.Offsets{Lowest: t.GetLowest(), Next: stable})
	if s.FromEnd { // as in a rewind, the queue must not skip the jobs of a later commit
		offset = min(offset, stable)
	}
	return offset, err
}

// CreateQueue creates a queue, and fails if it exists. The topic's client must reach a proxy or the leader.
func CreateQueue(ctx context.Context, topic *client.Topic, name record.Consumer, from syntax.Start, s *logv1.QueueSettings) (*logv1.Queue, error) {
	q := topic.Queue(name.Name)
	if _, err := q.Describe(ctx); err == nil {
		return nil, fmt.Errorf("%s already exists; 'logd queue set' changes it", name)
	} else if apierr.ReasonOf(err) != apierr.ReasonQueueNotFound {
		return nil, err
	}
	offset, err := ResolveAtLeader(ctx, topic, from)
	if jobrange.NeedsTime(err, from) {
		return q.EnsureAtTime(ctx, time.Unix(0, jobrange.UnixNano(from)), s)
	}
	if err != nil {
		return nil, err
	}
	return q.EnsureAt(ctx, offset, s)
}
