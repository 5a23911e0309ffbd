package erasure

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// delayReporter returns a function that prints why a wait lasts: after a few seconds, and when that changes.
func (j *job) delayReporter() func(reasons []string) {
	var shown []string
	var at time.Time
	return func(reasons []string) {
		if at.IsZero() {
			at = time.Now()
		} else if time.Since(at) >= 5*time.Second && !slices.Equal(reasons, shown) {
			shown = reasons
			at = time.Now()
			cli.Warn(j.env, "waiting: "+strings.Join(reasons, "\nwaiting: "))
		}
	}
}

// withWaitTimeout returns a context that ends after the timeout, unless that is 0. restart begins the timeout again.
func withWaitTimeout(ctx context.Context, timeout time.Duration) (_ context.Context, restart, stop func()) {
	// A deadline would reach the servers, whose error could then replace the reasons for the wait.
	ctx, cancel := context.WithCancelCause(ctx)
	if timeout == 0 {
		return ctx, func() {}, func() { cancel(nil) }
	}
	timer := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("-wait-timeout %s has passed", syntax.Duration(timeout))) })
	return ctx, func() { timer.Reset(timeout) }, func() {
		timer.Stop()
		cancel(nil)
	}
}

// bucketWaitTimeout returns a time that is ample for the cluster's bucket.delete_delay, and the restore points around it.
func (e *Cluster) bucketWaitTimeout() time.Duration {
	delay := defaults.BucketDeleteDelay
	for _, m := range e.Pending {
		delay = max(delay, packer.DeleteDelayOf(m.Reason))
	}
	return 2 * delay
}

func (j *job) wait(ctx context.Context, e *Cluster) error {
	if !j.ShouldWait {
		return nil
	}
	var totalTimeout, bucketTimeout time.Duration
	if j.HasOwnTimeout {
		totalTimeout = j.WaitTimeout
	}
	ctx, _, stopTotal := withWaitTimeout(ctx, totalTimeout)
	defer stopTotal()
	if err := j.waitForDisks(ctx, e); err != nil || e.IsDone {
		return err
	}
	if !j.HasOwnTimeout {
		bucketTimeout = j.WaitTimeout + e.bucketWaitTimeout()
	}
	ctx, _, stopBucket := withWaitTimeout(ctx, bucketTimeout)
	defer stopBucket()
	cli.Warn(j.env, "No member has the records in its files. The bucket deletes them after bucket.delete_delay, by default\n"+
		"an hour, even if you interrupt this command.")
	defer cli.ShowElapsed(j.env, "waiting for the bucket").Stop()
	return e.notePending(e.calls.Wait(ctx, e.ID))
}

func (j *job) waitForDisks(ctx context.Context, e *Cluster) error {
	ctx, restart, stop := withWaitTimeout(ctx, j.WaitTimeout)
	defer stop()
	if !j.HasOwnTimeout { // the nodes limit the wait for a backup
		e.calls.OnBackup = restart
	}
	defer cli.ShowElapsed(j.env, "waiting for all members").Stop()
	return e.notePending(e.calls.WaitForDisks(ctx, e.ID))
}

// notePending records the result of a wait, and returns its error.
func (e *Cluster) notePending(pending []*logv1.PendingMember, err error) error {
	e.Pending = e.Pending[:0]
	for _, m := range pending {
		e.HasBucket = e.HasBucket || m.GetNodeId() == erase.Bucket
		e.Pending = append(e.Pending, PendingMember{m.GetNodeId(), m.GetReason()})
	}
	// The wait for the disks also succeeds while the bucket is pending, so nil alone proves too little.
	e.IsDone = err == nil && len(pending) == 0
	return err
}
