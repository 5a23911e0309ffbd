package client

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/jobrange"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxJobsPerCall is how many receipts or offsets a request may have.
	maxJobsPerCall = 500
	// maxJobsPerPage is the highest limit of a ListJobsRequest.
	maxJobsPerPage = 1000
)

// Job returns the job at an offset, with its state, its last error and its record.
func (q *Queue) Job(ctx context.Context, offset uint64) (*logv1.Job, error) {
	return q.client.jobs.Get(ctx, &logv1.GetJobRequest{Topic: q.topic, Queue: q.name, Offset: offset})
}

// JobFilter selects jobs for [Queue.Jobs]. The zero value selects all unfinished and dead jobs.
type JobFilter struct {
	// State, if set, selects only the jobs in that state. Finished jobs cannot be listed.
	State logv1.JobState
	// From is the lowest offset.
	From uint64
	// Limit is the most jobs to return. 0 means no limit.
	Limit uint64
	// FromPartition is the partition of From. The bare name of a topic with several needs it, unless From is 0.
	FromPartition *uint32
}

// Jobs returns the jobs that f selects, by partition and offset. It fetches them page by page, so they are no snapshot.
// An error is the last element.
func (q *Queue) Jobs(ctx context.Context, f JobFilter) iter.Seq2[*logv1.Job, error] {
	return pagedJobs(f, func(partition *uint32, from uint64, limit uint32) (jobPage, error) {
		page, err := q.client.jobs.List(ctx, &logv1.ListJobsRequest{
			Topic: q.topic, Queue: q.name, State: f.State, FromPartition: partition, Offset: from, Limit: limit,
		})
		jobs := page.GetJobs()
		if len(jobs) == 0 {
			return jobPage{}, err
		}
		last := jobs[len(jobs)-1]
		return jobPage{jobs, page.GetMore(), last.GetPartition(), last.GetOffset() + 1}, err
	})
}

type jobPage struct {
	jobs          []*logv1.Job
	more          bool
	nextPartition uint32
	next          uint64
}

// pagedJobs yields the jobs of successive pages, from f.From on and up to f.Limit.
func pagedJobs(f JobFilter, fetch func(partition *uint32, from uint64, limit uint32) (jobPage, error)) iter.Seq2[*logv1.Job, error] {
	return func(yield func(*logv1.Job, error) bool) {
		partition, from := f.FromPartition, f.From
		var count uint64
		for f.Limit == 0 || count < f.Limit {
			var limit uint32
			if f.Limit > 0 {
				limit = uint32(min(f.Limit-count, maxJobsPerPage))
			}
			page, err := fetch(partition, from, limit)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, j := range page.jobs {
				count++
				if !yield(j, nil) {
					return
				}
			}
			if !page.more {
				return
			}
			partition = new(page.nextPartition) // also for a topic with one, which may grow meanwhile
			from = page.next
		}
	}
}

// Cancel finishes jobs in any state. A worker that runs one loses its lease. Cancel returns how many jobs it has
// changed, even if it fails. Like Move, RunNow, Purge and Rewind, it needs the same permission as [Queue.Delete].
func (q *Queue) Cancel(ctx context.Context, offsets ...uint64) (uint64, error) {
	return q.changeJobs(ctx, offsets, func(chunk []uint64) (*logv1.ChangeJobsResponse, error) {
		return q.client.jobs.Cancel(ctx, &logv1.CancelJobsRequest{Topic: q.topic, Queue: q.name, Offsets: chunk})
	})
}

// RunNow makes dead, scheduled and delayed jobs ready, and ignores others. It appends nothing. A dead job gets all its
// attempts again. RunNow returns how many jobs it has changed, even if it fails.
func (q *Queue) RunNow(ctx context.Context, offsets ...uint64) (uint64, error) {
	return q.changeJobs(ctx, offsets, func(chunk []uint64) (*logv1.ChangeJobsResponse, error) {
		return q.client.jobs.Redrive(ctx, &logv1.RedriveJobsRequest{Topic: q.topic, Queue: q.name, Offsets: chunk})
	})
}

// Move gives another due time to jobs that are scheduled, dead, or ready for their first attempt, and ignores others. A delay
// counts from now. It refuses a time at which retention has deleted a job's record. Move returns how many jobs it has changed,
// even if it fails.
func (q *Queue) Move(ctx context.Context, due Due, offsets ...uint64) (uint64, error) {
	// The oldest records expire first, so the first call meets that refusal.
	offsets = slices.Compact(slices.Sorted(slices.Values(offsets)))
	return q.changeJobs(ctx, offsets, func(chunk []uint64) (*logv1.ChangeJobsResponse, error) {
		req := &logv1.MoveJobsRequest{Topic: q.topic, Queue: q.name, Offsets: chunk, Due: &logv1.MoveJobsRequest_DelayMs{DelayMs: longMillis(due.delay)}}
		if due.at != 0 {
			req.Due = &logv1.MoveJobsRequest_At{At: due.at}
		}
		return q.client.jobs.Move(ctx, req)
	})
}

func (q *Queue) changeJobs(ctx context.Context, offsets []uint64, call func([]uint64) (*logv1.ChangeJobsResponse, error)) (count uint64, _ error) {
	if len(offsets) > maxJobsPerCall { // a later call must not be refused after the first has changed jobs
		t, err := q.client.Topic(q.topic).Describe(ctx)
		if err != nil {
			return 0, err
		}
		if last := slices.Max(offsets); last >= t.GetNext() {
			return 0, apierr.OutOfRange{Offset: last, Lowest: t.GetLowest(), Next: t.GetNext()}
		}
	}
	for chunk := range slices.Chunk(offsets, maxJobsPerCall) {
		res, err := call(chunk)
		if err != nil {
			return count, err
		}
		count += res.GetCount()
	}
	return count, nil
}

// Purge cancels all unfinished jobs, and returns their number. Dead jobs and the records stay.
func (q *Queue) Purge(ctx context.Context) (uint64, error) {
	res, err := q.client.jobs.Purge(ctx, &logv1.PurgeQueueRequest{Topic: q.topic, Queue: q.name})
	return res.GetCount(), err
}

// PurgeBefore is Purge for the jobs below an offset. Unlike Purge, it is idempotent while producers append.
func (q *Queue) PurgeBefore(ctx context.Context, offset uint64) (uint64, error) {
	res, err := q.client.jobs.Purge(ctx, &logv1.PurgeQueueRequest{Topic: q.topic, Queue: q.name, Before: &offset})
	return res.GetCount(), err
}

// Rewind forgets the state of all jobs, and restarts the queue at an earlier or later offset. Workers lose their
// leases, and continue from there.
func (q *Queue) Rewind(ctx context.Context, offset uint64) (*logv1.Queue, error) {
	return q.client.jobs.Rewind(ctx, &logv1.RewindQueueRequest{Topic: q.topic, Queue: q.name, Offset: &offset})
}

// OffsetAt returns the offset of an append time, for PurgeBefore and Rewind. Unlike [Topic.OffsetAt], it allows for pinned
// jobs.
func (q *Queue) OffsetAt(ctx context.Context, at time.Time) (uint64, error) {
	p, err := jobrange.Locate(ctx, jobrange.Over(q.client.Conn()), q.topic, syntax.Start{Time: at})
	return p.Offset, err
}
