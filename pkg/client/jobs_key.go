package client

import (
	"context"
	"iter"

	"github.com/logd-io/logd/internal/clients/jobrange"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// JobsOfKey is [Queue.Jobs] for the jobs whose records have a key. It uses the index, so the topic needs keys. A deleted key
// has its jobs until compaction.
func (q *Queue) JobsOfKey(ctx context.Context, key string, f JobFilter) iter.Seq2[*logv1.Job, error] {
	return pagedJobs(f, func(partition *uint32, from uint64, limit uint32) (jobPage, error) {
		page, err := q.client.jobs.Find(ctx, &logv1.FindJobsRequest{
			Topic: q.topic, Queue: q.name, State: f.State, FromPartition: partition, Offset: from, Limit: limit, Key: []byte(key),
		})
		return jobPage{page.GetJobs(), page.GetMore(), page.GetNextPartition(), page.GetNext()}, err
	})
}

// CancelKey is [Queue.Cancel] for all jobs of a key, in all partitions. It does not delete the key. It also needs the permission
// to receive. It is not atomic: after an error, call it again.
func (q *Queue) CancelKey(ctx context.Context, key string) (uint64, error) {
	return q.changeKey(ctx, key, func(in *Queue, offsets []uint64) (uint64, error) { return in.Cancel(ctx, offsets...) })
}

// MoveKey is [Queue.Move] for all jobs of a key, which it finds as [Queue.CancelKey] does.
func (q *Queue) MoveKey(ctx context.Context, due Due, key string) (uint64, error) {
	return q.changeKey(ctx, key, func(in *Queue, offsets []uint64) (uint64, error) { return in.Move(ctx, due, offsets...) })
}

func (q *Queue) changeKey(ctx context.Context, key string, change func(in *Queue, offsets []uint64) (uint64, error)) (uint64, error) {
	chosen := jobrange.Chosen{}
	for j, err := range q.JobsOfKey(ctx, key, JobFilter{}) {
		if err != nil {
			return 0, err
		}
		chosen.Add(q.topic, j)
	}
	return chosen.Change(func(partition string, offsets []uint64) (uint64, error) {
		return change(&Queue{q.client, partition, q.name}, offsets)
	})
}
