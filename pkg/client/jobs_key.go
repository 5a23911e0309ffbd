package client

import (
	"context"
	"iter"
	"slices"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// JobsOfKey is [Queue.Jobs] for the jobs whose records have a key. It uses the index, so the topic needs keys. A deleted key
// has its jobs until compaction.
func (q *Queue) JobsOfKey(ctx context.Context, key string, f JobFilter) iter.Seq2[*logv1.Job, error] {
	return pagedJobs(f, func(from uint64, limit uint32) (jobPage, error) {
		page, err := q.client.jobs.Find(ctx, &logv1.FindJobsRequest{Topic: q.topic, Queue: q.name, State: f.State, Offset: from, Limit: limit, Key: []byte(key)})
		return jobPage{page.GetJobs(), page.GetMore(), page.GetNext()}, err
	})
}

// CancelKey is [Queue.Cancel] for all jobs of a key. It does not delete the key. It also needs the permission to receive.
// It is not atomic: after an error, call it again.
func (q *Queue) CancelKey(ctx context.Context, key string) (uint64, error) {
	return q.changeKey(ctx, key, func(offsets []uint64) (uint64, error) { return q.Cancel(ctx, offsets...) })
}

// MoveKey is [Queue.Move] for all jobs of a key, which it finds as [Queue.CancelKey] does.
func (q *Queue) MoveKey(ctx context.Context, due Due, key string) (uint64, error) {
	return q.changeKey(ctx, key, func(offsets []uint64) (uint64, error) { return q.Move(ctx, due, offsets...) })
}

func (q *Queue) changeKey(ctx context.Context, key string, change func([]uint64) (uint64, error)) (count uint64, _ error) {
	var offsets []uint64
	for j, err := range q.JobsOfKey(ctx, key, JobFilter{}) {
		if err != nil {
			return 0, err
		}
		offsets = append(offsets, j.GetOffset())
	}
	for chunk := range slices.Chunk(offsets, maxJobsPerCall) {
		n, err := change(chunk)
		count += n
		if err != nil {
			return count, err
		}
	}
	return count, nil
}
