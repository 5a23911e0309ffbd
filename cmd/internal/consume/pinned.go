package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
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
	if name == "" {
		if err := RangePartitions(ctx, topic, Options{}, show); err != nil {
			return err
		}
		return checkDefault(ctx, leader)
	}
	partitions, err := describeSoon(ctx, leader, name)
	if err != nil {
		return exportUndescribed(ctx, leader, topic, name, show)
	}
	e := exporter{leader: leader, show: show, withTimes: withTimes, partitions: partitions, next: make([]uint64, len(partitions))}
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
	if err != nil || e.listErr == nil {
		return err
	}
	// Whoever may not list a queue can still export a topic without pinned jobs.
	info, _ := apierr.From(e.listErr)
	if errors.Is(e.listErr, errHiddenQueues) || errors.As(info.Err(), new(apierr.PermissionDenied)) {
		if now, err := describe(ctx, leader, name); err == nil && !hasPinned(partitions) && !hasPinned(now) {
			return nil
		}
	}
	return lacksPinned(e.listErr)
}

var (
	errNoAppendTimes = errors.New("-with-times cannot tell their append times")
	errHiddenQueues  = errors.New("you may not see all of its queues")
)

func lacksPinned(why error) error {
	return fmt.Errorf("the output may lack the topic's pinned jobs: %w. To read without them, give -from earliest; logd backup copies them too", why)
}

// exportUndescribed is Export while the leader does not respond. The read needs none.
func exportUndescribed(ctx context.Context, leader *leaderconn.Client, topic *client.Topic, name string, show func(*uint32, *logv1.Record) error) error {
	isComplete := false
	err := RangePartitions(ctx, topic, Options{}, func(partition *uint32, r *logv1.Record) error {
		isComplete = isComplete || partition == nil && r.GetOffset() == 0 // no job lies below that
		return show(partition, r)
	})
	if err != nil || isComplete {
		return err
	}
	partitions, err := describe(ctx, leader, name)
	switch {
	case err != nil:
		return lacksPinned(err)
	case slices.ContainsFunc(partitions, func(p *logv1.Topic) bool { return p.GetQueues() > 0 && p.GetLowest() > 0 }):
		return lacksPinned(errors.New("the leader has responded too late, so repeat the command"))
	}
	return nil
}

// checkDefault follows a read without a topic's name. That may be a read of a listener's own topic, which must not get the jobs of "default".
func checkDefault(ctx context.Context, leader *leaderconn.Client) error {
	if partitions, _ := describeSoon(ctx, leader, record.DefaultTopic); hasPinned(partitions) {
		return lacksPinned(errors.New("they need -topic"))
	}
	return nil
}

func describe(ctx context.Context, leader *leaderconn.Client, name string) (partitions []*logv1.Topic, err error) {
	err = leader.Do(ctx, func(ctx context.Context) (err error) {
		partitions, err = leader.Topic(name).Partitions(ctx)
		return err
	})
	return partitions, err
}

// describeTimeout bounds what a description adds to a read, which works without a leader.
const describeTimeout = 2 * time.Second

func describeSoon(ctx context.Context, leader *leaderconn.Client, name string) ([]*logv1.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	return describe(ctx, leader, name)
}

// hasPinned leaves out dead jobs, which only a list shows.
func hasPinned(partitions []*logv1.Topic) bool {
	return slices.ContainsFunc(partitions, func(p *logv1.Topic) bool { return p.GetPinnedJobs() > 0 })
}

// exporter is one run of Export.
type exporter struct {
	leader    *leaderconn.Client
	show      func(*uint32, *logv1.Record) error
	withTimes bool

	partitions []*logv1.Topic
	next       []uint64 // for each partition, the offset below which all pinned jobs are shown
	listErr    error    // why pinned jobs are missing
}

// showPinned shows the records of a partition's jobs up to the offset end, each once although several queues may have it.
// It returns only the errors of show.
func (e *exporter) showPinned(ctx context.Context, i int, end uint64) error {
	if e.listErr != nil || e.next[i] >= end || e.partitions[i].GetQueues() == 0 {
		return nil //nolint:nilerr // Export reports listErr after the readable records
	}
	var partition *uint32
	if len(e.partitions) > 1 {
		partition = new(uint32(i))
	}
	lists := e.openLists(ctx, e.partitions[i])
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
		if e.withTimes {
			e.listErr = errNoAppendTimes
			break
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

func (e *exporter) openLists(ctx context.Context, p *logv1.Topic) (lists []*jobList) {
	topic := p.GetName()
	var queues []*logv1.Queue
	e.listErr = e.leader.Do(ctx, func(ctx context.Context) (err error) {
		queues, err = e.leader.Queues(ctx, topic)
		return err
	})
	for _, q := range queues {
		lists = append(lists, &jobList{topic: topic, queue: q.GetName()})
	}
	if e.listErr == nil && len(lists) < int(p.GetQueues()) {
		e.listErr = errHiddenQueues
	}
	return lists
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
