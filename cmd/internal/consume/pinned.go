package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// Export is RangePartitions for all of a topic, including the records that retention keeps only for queues. Those pinned
// jobs lie below the lowest offset, so they come first. If they cannot be read, Export shows the other records, and then fails.
//
// withTimes says that show needs append times, which a job's record lacks.
func Export(ctx context.Context, connect *cli.Connect, topic *client.Topic, name string, withTimes bool, show func(*uint32, *logv1.Record) error) error {
	leader, err := connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	e := exporter{leader: leader, show: show}
	pinned := e.describe(ctx, name)
	switch {
	case pinned == 0:
		return RangePartitions(ctx, topic, Options{}, show)
	case withTimes:
		e.listErr = errNoAppendTimes
	}
	for i, p := range e.partitions {
		if err := e.showPinned(ctx, i, p.GetLowest()); err != nil {
			return err
		}
	}
	isBegun := make([]bool, len(e.partitions))
	err = RangePartitions(ctx, topic, Options{}, func(partition *uint32, r *logv1.Record) error {
		if i := int(*cmp.Or(partition, new(uint32))); i < len(isBegun) && !isBegun[i] {
			isBegun[i] = true
			// Retention may have pinned further jobs meanwhile.
			if err := e.showPinned(ctx, i, r.GetOffset()); err != nil {
				return err
			}
		}
		return show(partition, r)
	})
	for i, p := range e.partitions {
		if err == nil && !isBegun[i] {
			err = e.showPinned(ctx, i, p.GetNext()-p.GetUndecided())
		}
	}
	if err == nil && e.listErr != nil {
		return fmt.Errorf("the output lacks the topic's %d pinned jobs: %w. To read without them, give -from earliest; logd backup copies them too", pinned, e.listErr)
	}
	return err
}

var errNoAppendTimes = errors.New("-with-times cannot tell their append times")

// exporter is one run of Export.
type exporter struct {
	leader *leaderconn.Client
	show   func(*uint32, *logv1.Record) error

	partitions []*logv1.Topic
	next       []uint64 // for each partition, the offset below which all pinned jobs are shown
	listErr    error    // why pinned jobs are missing
}

// describe sets the partitions, and returns how many pinned jobs they have. It leaves all errors to the read, which needs no leader.
func (e *exporter) describe(ctx context.Context, name string) (pinned uint64) {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	_ = e.leader.Do(ctx, func(ctx context.Context) (err error) {
		e.partitions, err = e.leader.Topic(name).Partitions(ctx)
		return err
	})
	e.next = make([]uint64, len(e.partitions))
	for _, p := range e.partitions {
		pinned += p.GetPinnedJobs()
	}
	return pinned
}

// showPinned shows the records of a partition's jobs up to the offset end, each once although several queues may have it.
// It returns only the errors of show.
func (e *exporter) showPinned(ctx context.Context, i int, end uint64) error {
	if e.listErr != nil || e.next[i] >= end {
		return nil //nolint:nilerr // Export reports listErr after the readable records
	}
	var partition *uint32
	if len(e.partitions) > 1 {
		partition = new(uint32(i))
	}
	lists := e.openLists(ctx, e.partitions[i].GetName())
	for e.listErr == nil {
		var first *logv1.Job
		lists = slices.DeleteFunc(lists, func(l *jobList) bool {
			job := e.firstJob(ctx, l, e.next[i])
			if job == nil || job.GetOffset() >= end {
				return true
			}
			if first == nil || job.GetOffset() < first.GetOffset() {
				first = job
			}
			return false
		})
		if first == nil || e.listErr != nil {
			break
		}
		e.next[i] = first.GetOffset() + 1
		if first.GetRecord() == nil {
			continue
		}
		if err := e.show(partition, recordOfJob(first)); err != nil {
			return err
		}
	}
	e.next[i] = end
	return nil //nolint:nilerr // as above
}

// jobList is the position in the jobs of one queue in one partition.
type jobList struct {
	topic, queue string
	page         []*logv1.Job
	isLastPage   bool
}

func (e *exporter) openLists(ctx context.Context, topic string) (lists []*jobList) {
	var queues []*logv1.Queue
	e.listErr = e.leader.Do(ctx, func(ctx context.Context) (err error) {
		queues, err = e.leader.Queues(ctx, topic)
		return err
	})
	for _, q := range queues {
		lists = append(lists, &jobList{topic: topic, queue: q.GetName()})
	}
	if e.listErr == nil && len(lists) == 0 && e.isPinned(topic) {
		e.listErr = errors.New("you may see none of their queues")
	}
	return lists
}

func (e *exporter) isPinned(topic string) bool {
	return slices.ContainsFunc(e.partitions, func(p *logv1.Topic) bool { return p.GetName() == topic && p.GetPinnedJobs() > 0 })
}

// firstJob returns the list's first job from an offset on, or nil at its end and after an error.
func (e *exporter) firstJob(ctx context.Context, l *jobList, from uint64) *logv1.Job {
	for len(l.page) > 0 && l.page[0].GetOffset() < from {
		l.page = l.page[1:]
	}
	if len(l.page) == 0 && !l.isLastPage && e.listErr == nil {
		e.listErr = e.leader.Do(ctx, func(ctx context.Context) error {
			page, err := logv1.NewJobsClient(e.leader.Conn()).List(ctx, &logv1.ListJobsRequest{Topic: l.topic, Queue: l.queue, Offset: from})
			l.page, l.isLastPage = page.GetJobs(), !page.GetMore()
			return err
		})
	}
	if len(l.page) == 0 {
		return nil
	}
	return l.page[0]
}

// recordOfJob returns a job's record with its due time and priority, as a read with_times has them.
func recordOfJob(job *logv1.Job) *logv1.Record {
	r := job.GetRecord()
	r.Offset, r.Priority, r.Due = job.GetOffset(), job.GetPriority(), 0
	if job.GetState() == logv1.JobState_JOB_STATE_SCHEDULED {
		r.Due = job.GetTime()
	}
	return r
}
