package client

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Partition returns the queue in one partition of its topic. If the topic has several, the calls with offsets need that.
func (q *Queue) Partition(partition uint32) *Queue {
	return &Queue{q.client, record.PartitionName(record.BaseTopic(q.topic), int(partition)), q.name}
}

// EnsureAtTime is [Queue.EnsureAt] for the first record from an append time on, in each partition.
func (q *Queue) EnsureAtTime(ctx context.Context, at time.Time, s *logv1.QueueSettings) (*logv1.Queue, error) {
	topic := q.client.Topic(q.topic)
	t, err := topic.Describe(ctx)
	if err != nil {
		return nil, err
	}
	if topiclist.CheckSingle(t) != nil {
		return q.client.topics.SetQueue(ctx, &logv1.SetQueueRequest{Topic: q.topic, Queue: q.name, Settings: s, Create: true, Time: appendTimeField(at)})
	}
	offset, err := q.OffsetAt(ctx, at)
	if err != nil {
		return nil, err
	}
	return q.EnsureAt(ctx, max(offset, t.GetLowest()), s) // a new queue gets no pinned jobs
}

// RewindToTime is [Queue.Rewind] to the first record from an append time on. It changes all partitions, or none.
func (q *Queue) RewindToTime(ctx context.Context, at time.Time) (*logv1.Queue, error) {
	move := jobrange.Move{Kind: jobrange.QueueRewind, Topic: q.topic, Name: q.name}
	if err := move.Locate(ctx, jobrange.Over(q.client.Conn()), syntax.Start{Time: at}); err != nil {
		return nil, err
	}
	return q.client.jobs.Rewind(ctx, move.QueueRequest())
}

// PurgeBeforeTime is [Queue.PurgeBefore] for the jobs of all partitions that were appended before a time.
func (q *Queue) PurgeBeforeTime(ctx context.Context, at time.Time) (uint64, error) {
	move := jobrange.Move{Kind: jobrange.Purge, Topic: q.topic, Name: q.name}
	if err := move.Locate(ctx, jobrange.Over(q.client.Conn()), syntax.Start{Time: at}); err != nil {
		return 0, err
	}
	res, err := q.client.jobs.Purge(ctx, move.PurgeRequest())
	return res.GetCount(), err
}

func appendTimeField(at time.Time) *int64 { return new(jobrange.UnixNano(syntax.Start{Time: at})) }
