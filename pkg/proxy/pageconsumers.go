package proxy

import (
	"context"
	"errors"
	"time"

	"github.com/logd-io/logd/internal/process/adminpage"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// consumersForPage returns the cursors and queues of all topics on which the proxy's own principal has a right.
func (p *Proxy) consumersForPage(ctx context.Context) (all []adminpage.Consumer, _ error) {
	req := &logv1.ListConsumersRequest{SumPartitions: true}
	for more := true; more; {
		page, err := p.forward.Consumers.ListCursorsAs(ctx, p.principal(), req, new(string))
		if err != nil {
			return nil, errorForPage(err)
		}
		more = page.GetMore()
		for _, c := range page.GetCursors() {
			if !adminpage.IsRedrive(c.GetTopic(), c.GetName()) {
				all = append(all, adminpage.Consumer{
					Topic: c.GetTopic(), Name: c.GetName(), Partitions: int(c.GetPartitions()),
					Lag: c.GetLag(), Held: c.GetHeld(), Age: time.Duration(c.GetLagMs()) * time.Millisecond,
				})
			}
			req.AfterTopic = c.GetTopic()
			req.AfterName = c.GetName()
		}
	}
	req = &logv1.ListConsumersRequest{SumPartitions: true}
	for more := true; more; {
		page, err := p.forward.Consumers.ListQueuesAs(ctx, p.principal(), req, new(string))
		if err != nil {
			return nil, errorForPage(err)
		}
		more = page.GetMore()
		for _, q := range page.GetQueues() {
			all = append(all, adminpage.Consumer{
				Topic: q.GetTopic(), Name: q.GetName(), Partitions: int(q.GetPartitions()), Queue: true,
				Paused: q.GetSettings().GetPaused(), PausedPartitions: len(q.GetPausedPartitions()),
				Lag: q.GetLag(), Held: q.GetHeld(), Age: time.Duration(q.GetLagMs()) * time.Millisecond, Dead: q.GetDead(), Skipped: q.GetSkipped(),
				FromLeader: true, InFlight: int(q.GetInFlight()), Waiting: int(q.GetWaiting()), Jobs: jobsForPage(q.GetJobs()),
			})
			req.AfterTopic = q.GetTopic()
			req.AfterName = q.GetName()
		}
	}
	return all, nil
}

func jobsForPage(n *logv1.JobCounts) *adminpage.Jobs {
	if n == nil {
		return nil
	}
	return &adminpage.Jobs{Ready: n.GetReady(), Scheduled: n.GetScheduled(), Delayed: n.GetDelayed(), Blocked: n.GetBlocked(), Dead: n.GetDead()}
}

// errorForPage returns the message of a node's error without its code.
func errorForPage(err error) error {
	info, _ := apierr.From(err)
	return errors.New(info.Message)
}
