package client

import (
	"cmp"
	"context"
	"slices"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// RedriveOptions are the options of [Queue.RedriveDead].
type RedriveOptions struct {
	// Limit is the most jobs to redrive, of those that died first. It needs the permission to list jobs. 0 means all.
	Limit uint64
}

// Redriven counts the jobs that [Queue.RedriveDead] has run again.
type Redriven struct{ InPlace uint64 }

// Total returns the number of jobs.
func (r Redriven) Total() uint64 { return r.InPlace }

// RedriveDead runs the queue's dead jobs again, in all partitions and with all their attempts. They keep their offsets, and
// nothing is appended, so no other reader sees them again. It needs the same permission as [Queue.Delete].
//
// RedriveDead returns the number of jobs, even if it fails. It retries after transient errors until ctx ends.
func (q *Queue) RedriveDead(ctx context.Context, opt RedriveOptions) (Redriven, error) {
	n, err := q.Redrive(ctx, opt.Limit)
	return Redriven{InPlace: n}, err
}

// Redrive is [Queue.RedriveDead] with that limit.
func (q *Queue) Redrive(ctx context.Context, limit uint64) (count uint64, _ error) {
	if limit == 0 {
		info, err := retry(ctx, apierr.CanRetryIdempotent, q.Describe)
		if err != nil {
			return 0, err
		}
		return q.sendRedrive(ctx, &logv1.RedriveJobsRequest{AllDead: true}, info.GetJobs().GetDead())
	}
	dead, err := retry(ctx, apierr.CanRetryIdempotent, q.deadJobLister())
	if err != nil {
		return 0, err
	}
	offsets := make(map[Queue][]uint64) // by partition
	for _, j := range dead[:min(limit, uint64(len(dead)))] {
		offsets[j.queue] = append(offsets[j.queue], j.offset)
	}
	for partition, all := range offsets {
		for chunk := range slices.Chunk(all, maxJobsPerCall) {
			n, err := partition.sendRedrive(ctx, &logv1.RedriveJobsRequest{Offsets: chunk}, uint64(len(chunk)))
			count += n
			if err != nil {
				return count, err
			}
		}
	}
	return count, nil
}

// sendRedrive retries a request for so many dead jobs, and returns how many it has redriven.
func (q *Queue) sendRedrive(ctx context.Context, req *logv1.RedriveJobsRequest, dead uint64) (uint64, error) {
	req.Topic = q.topic
	req.Queue = q.name
	calls := 0
	res, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.ChangeJobsResponse, error) {
		calls++
		return q.client.jobs.Redrive(ctx, req)
	})
	if err == nil && calls > 1 { // the last call does not count the jobs of one whose response was lost
		return max(res.GetCount(), dead), nil
	}
	return res.GetCount(), err
}

// deadJob is what a redrive keeps of a listed job.
type deadJob struct {
	queue          Queue // of its partition
	offset, letter uint64
	diedAt         int64
}

// deadJobLister returns a call that lists the dead jobs in the order of their deaths. After a failure, it goes on where it was.
func (q *Queue) deadJobLister() func(context.Context) ([]deadJob, error) {
	var dead []deadJob
	filter := JobFilter{State: logv1.JobState_JOB_STATE_DEAD}
	return func(ctx context.Context) ([]deadJob, error) {
		for j, err := range q.Jobs(ctx, filter) {
			if err != nil {
				return nil, err
			}
			filter.From = j.GetOffset() + 1
			filter.FromPartition = new(j.GetPartition())
			partition := q
			if j.Partition != nil {
				partition = q.Partition(j.GetPartition())
			}
			dead = append(dead, deadJob{*partition, j.GetOffset(), j.GetDeadLetter(), j.GetTime()})
		}
		slices.SortFunc(dead, func(a, b deadJob) int {
			return cmp.Or(cmp.Compare(a.diedAt, b.diedAt), cmp.Compare(a.letter, b.letter))
		})
		return dead, nil
	}
}
