package client

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Partition returns the queue in one partition of its topic. If the topic has several, the calls with offsets or keys need that.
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
	offset, err := q.OffsetAt(ctx, at)
	if apierr.ReasonOf(err) == apierr.ReasonPartitioned {
		return q.client.jobs.Rewind(ctx, &logv1.RewindQueueRequest{Topic: q.topic, Queue: q.name, Time: appendTimeField(at)})
	}
	if err != nil {
		return nil, err
	}
	return jobrange.Rewind(ctx, jobrange.Over(q.client.Conn()), q.topic, q.name, offset, false)
}

// PurgeBeforeTime is [Queue.PurgeBefore] for the jobs of all partitions that were appended before a time.
func (q *Queue) PurgeBeforeTime(ctx context.Context, at time.Time) (uint64, error) {
	offset, err := q.OffsetAt(ctx, at)
	if apierr.ReasonOf(err) == apierr.ReasonPartitioned {
		res, err := q.client.jobs.Purge(ctx, &logv1.PurgeQueueRequest{Topic: q.topic, Queue: q.name, Time: appendTimeField(at)})
		return res.GetCount(), err
	}
	if err != nil {
		return 0, err
	}
	return q.PurgeBefore(ctx, offset)
}

func appendTimeField(at time.Time) *int64 { return new(jobrange.UnixNano(syntax.Start{Time: at})) }

// redriveEach calls redrive with q. If that fails with PARTITIONED, which it may do midway, it goes on with one partition after
// the other. The limit and the progress count all of them together.
func (q *Queue) redriveEach(ctx context.Context, opt RedriveOptions, redrive func(*Queue, context.Context, RedriveOptions) (Redriven, error)) (Redriven, error) {
	total, err := redrive(q, ctx, opt)
	if apierr.ReasonOf(err) != apierr.ReasonPartitioned {
		return total, err
	}
	all, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) ([]*logv1.Queue, error) { return q.client.Queues(ctx, q.topic) })
	if err != nil {
		return total, err
	}
	for _, listed := range all {
		isAtLimit := opt.Limit > 0 && total.Total() >= opt.Limit
		if listed.GetName() != q.name || isAtLimit {
			continue
		}
		rest := RedriveOptions{LeftOut: opt.LeftOut, InDoubt: opt.InDoubt}
		if opt.Limit > 0 {
			rest.Limit = opt.Limit - total.Total()
		}
		if opt.Progress != nil {
			rest.Progress = func(n uint64) { opt.Progress(total.Total() + n) }
		}
		_, partition, _ := record.SplitPartition(listed.GetTopic())
		sent, err := redrive(q.Partition(uint32(partition)), ctx, rest)
		total.InPlace += sent.InPlace
		total.Appended += sent.Appended
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// A redrive compares the offsets of jobs and letters, so the following calls refuse a response for several partitions.

func (q *Queue) describeOne(ctx context.Context) (*logv1.Queue, error) {
	info, err := q.Describe(ctx)
	if info.GetPartitions() > 0 {
		return nil, apierr.Partitioned{Topic: q.topic, Partitions: info.GetPartitions()}
	}
	return info, err
}

func (q *Queue) describeLetters(ctx context.Context) (*logv1.Topic, error) {
	letters, err := q.client.Topic(q.topic + record.DeadSuffix).Describe(ctx)
	if err != nil {
		return nil, err
	}
	return letters, topiclist.CheckSingle(letters)
}

func nextLetter(ctx context.Context, cursor *Cursor, done string) (*logv1.ConsumeResponse, error) {
	res, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.ConsumeResponse, error) { return cursor.Next(ctx, done, 0) })
	if err == nil && res.Partition != nil {
		return nil, apierr.Partitioned{Topic: cursor.topic}
	}
	return res, err
}
