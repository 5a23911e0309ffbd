package erase

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	pollInterval = 50 * time.Millisecond
	// shareTime is how long a proxy gives new streams the records that it has fetched for others.
	shareTime = time.Second
)

// Cluster makes the calls of an erasure, and retries them across failovers. One goroutine uses it.
type Cluster struct {
	// Conn leads to a proxy, or follows the leader.
	Conn grpc.ClientConnInterface
	// Timeout limits one attempt, and how long a call is retried.
	Timeout time.Duration
	// OnDelay gets the current reasons for a wait. It may be nil.
	OnDelay func(reasons []string)
	// OnBackup is called every few seconds while a member waits for a backup. It may be nil.
	OnBackup func()
	// IsCompaction makes a wait ignore the original files that logd recover has kept. They matter only to an erasure.
	IsCompaction bool

	hasResponded bool // until then, a failed connection probably means a wrong address
}

func (c *Cluster) topics() logv1.TopicsClient { return logv1.NewTopicsClient(c.Conn) }

func (c *Cluster) delay(reasons ...string) {
	if c.OnDelay != nil {
		c.OnDelay(reasons)
	}
}

// retry runs an idempotent attempt until it succeeds. An attempt that makes progress calls extend, which restarts the timeouts.
func (c *Cluster) retry(ctx context.Context, attempt func(ctx context.Context, extend func()) error) error {
	backoff := wait.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	var failingSince time.Time
	for {
		bounded, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(c.Timeout, cancel)
		err := attempt(bounded, func() {
			failingSince = time.Time{}
			timer.Reset(c.Timeout)
		})
		hasTimedOut := !timer.Stop()
		if hasTimedOut && err != nil {
			err = fmt.Errorf("no response within %v: %w", c.Timeout, context.DeadlineExceeded)
		}
		cancel()
		c.hasResponded = c.hasResponded || err == nil || apierr.Answered(err)
		if err == nil || !c.hasResponded || !apierr.CanRetryIdempotent(err) {
			return err
		}
		info, _ := apierr.From(err)
		if info.Metadata[apierr.KeyLimit] != "" { // a rate limit or a full table of erasures passes by itself
			c.delay(info.Err().Error())
		} else if failingSince.IsZero() {
			failingSince = time.Now()
		} else if time.Since(failingSince) > c.Timeout {
			return err
		}
		if wait.Sleep(ctx, max(backoff.Next(), info.RetryAfter())) != nil {
			return err
		}
	}
}

func call[Req, Resp any](ctx context.Context, c *Cluster, method func(context.Context, *Req, ...grpc.CallOption) (*Resp, error), req *Req) (resp *Resp, err error) {
	err = c.retry(ctx, func(ctx context.Context, _ func()) (err error) {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout*9/10) // unlike a cancellation, a deadline makes Conn leave a hung leader
		defer cancel()
		resp, err = method(ctx, req)
		return err
	})
	return resp, err
}

// Describe returns a topic as the leader has it, or nil.
func (c *Cluster) Describe(ctx context.Context, name string) (t *logv1.Topic, err error) {
	err = c.retry(ctx, func(ctx context.Context, _ func()) (err error) {
		t, err = topiclist.Find(ctx, c.topics(), name)
		return err
	})
	return t, err
}

// HasRecords reports whether a topic may store any record. So may one that the caller cannot see.
func (c *Cluster) HasRecords(ctx context.Context, name string) (bool, error) {
	t, err := c.Describe(ctx, name)
	mayHavePins := t.GetQueues() > 0 && t.GetNext() > 0 // pinned_jobs does not count dead jobs
	return t == nil || t.GetLowest() < t.GetNext() || mayHavePins, err
}

// Purge makes the members remove from their files all that is deleted so far.
func (c *Cluster) Purge(ctx context.Context) (*logv1.EraseResponse, error) {
	return call(ctx, c, c.topics().Erase, &logv1.EraseRequest{})
}

// Compact starts the compaction of all that a topic with keys has now. id is as in Selection.
func (c *Cluster) Compact(ctx context.Context, topic string, id uint64) (*logv1.EraseResponse, error) {
	t, err := c.Describe(ctx, topic)
	if err != nil {
		return nil, err
	} else if t != nil && t.GetKeys() == logv1.KeyMode_KEY_MODE_UNSPECIFIED {
		return nil, apierr.Invalid{Field: "topic", Why: fmt.Sprintf("%s has no keys, so there is nothing to compact; logd topic set -keys newest keeps only the newest record of each key", topic)}
	}
	if !topiclist.IsSum(t) {
		return call(ctx, c, c.topics().Erase, &logv1.EraseRequest{Topic: topic, TopicId: id})
	}
	if id != 0 && id != t.GetId() {
		return nil, apierr.TopicNotFound{Topic: topic, Why: "it was deleted and created again"}
	}
	return c.compactPartitions(ctx, t)
}

// compactPartitions returns the last response, whose erasure includes the earlier ones.
func (c *Cluster) compactPartitions(ctx context.Context, sum *logv1.Topic) (last *logv1.EraseResponse, _ error) {
	var partitions []*logv1.Topic
	err := c.retry(ctx, func(ctx context.Context, _ func()) (err error) {
		partitions, err = topiclist.Partitions(ctx, c.topics(), sum)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, t := range partitions {
		last, err = call(ctx, c, c.topics().Erase, &logv1.EraseRequest{Topic: t.GetName(), TopicId: t.GetId()})
		if err != nil {
			return nil, err
		}
	}
	return last, nil
}

// Bucket is the name under which a cluster's bucket appears among the pending members. No node has such an id.
const Bucket = "bucket"

// Wait returns nil once every member, and any bucket, has confirmed an erasure. It outlasts any outage. If ctx ends first,
// the error and the result name the members that had not confirmed.
func (c *Cluster) Wait(ctx context.Context, id uint64) (pending []*logv1.PendingMember, _ error) {
	return c.wait(ctx, id, false)
}

// WaitForDisks is like Wait, but also returns nil if only the bucket is pending, which lasts for bucket.delete_delay.
func (c *Cluster) WaitForDisks(ctx context.Context, id uint64) (pending []*logv1.PendingMember, _ error) {
	return c.wait(ctx, id, true)
}

func (c *Cluster) wait(ctx context.Context, id uint64, skipsBucket bool) (pending []*logv1.PendingMember, _ error) {
	var reasons []string
	for began := time.Now(); ; {
		state, err := call(ctx, c, c.topics().GetErasure, &logv1.GetErasureRequest{ErasureId: id})
		if err == nil && c.IsCompaction {
			state.Pending = slices.DeleteFunc(state.Pending, (*logv1.PendingMember).GetAwaitsOperator)
			state.Done = len(state.Pending) == 0
		}
		isOnlyBucket := len(state.GetPending()) == 1 && state.GetPending()[0].GetNodeId() == Bucket
		switch {
		case state.GetDone(), skipsBucket && isOnlyBucket:
			// A proxy may have just fetched the records from a lagging node, and gives them to new readers for shareTime.
			return state.GetPending(), wait.Sleep(ctx, shareTime)
		case err == nil:
			pending = state.GetPending()
			reasons = nil
			for _, m := range pending {
				if m.GetAwaitsBackup() && c.OnBackup != nil {
					c.OnBackup()
				}
				if m.GetNodeId() != Bucket {
					reasons = append(reasons, "node "+m.GetNodeId()+" "+m.GetReason())
				} else if !skipsBucket {
					reasons = append(reasons, "the bucket "+m.GetReason())
				}
			}
		case ctx.Err() == nil && !apierr.CanRetryIdempotent(err):
			return pending, err
		case ctx.Err() == nil || reasons == nil:
			reasons = []string{"no leader responds: " + err.Error()}
		}
		c.delay(reasons...)
		if wait.Sleep(ctx, min(pollInterval+time.Since(began)/20, 2*time.Second)) != nil {
			return pending, fmt.Errorf("files may still hold the records: %w\n  %s", context.Cause(ctx), strings.Join(reasons, "\n  "))
		}
	}
}
