package erase

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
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
	// OnSearch gets the number of offsets that a search has just passed. OnDelay gets the current reasons for a wait. Both may be nil.
	OnSearch func(offsets uint64)
	OnDelay  func(reasons []string)
	// OnBackup is called every few seconds while a member waits for a backup. It may be nil.
	OnBackup func()

	hasResponded bool // until then, a failed connection probably means a wrong address
}

func (c *Cluster) topics() logv1.TopicsClient { return logv1.NewTopicsClient(c.Conn) }

func (c *Cluster) delay(reasons ...string) {
	if c.OnDelay != nil {
		c.OnDelay(reasons)
	}
}

func (c *Cluster) searched(r Range) {
	if c.OnSearch != nil && r.First < r.Next {
		c.OnSearch(r.Next - r.First)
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

// describe returns a topic as the leader has it, or nil.
func (c *Cluster) describe(ctx context.Context, name string) (t *logv1.Topic, err error) {
	err = c.retry(ctx, func(ctx context.Context, _ func()) (err error) {
		t, err = topiclist.Find(ctx, c.topics(), name)
		return err
	})
	return t, err
}

// HasRecords reports whether a topic may store any record. So may one that the caller cannot see.
func (c *Cluster) HasRecords(ctx context.Context, name string) (bool, error) {
	t, err := c.describe(ctx, name)
	mayHavePins := t.GetKeepUnfinished() && t.GetNext() > 0 // pinned_jobs does not count dead jobs
	return t == nil || t.GetLowest() < t.GetNext() || mayHavePins, err
}

func (c *Cluster) queues(ctx context.Context, topic string) (names []string, _ error) {
	for req := (&logv1.ListConsumersRequest{Topic: topic}); ; {
		page, err := call(ctx, c, c.topics().ListQueues, req)
		for _, q := range page.GetQueues() {
			names = append(names, q.GetName())
			req.AfterTopic = q.GetTopic()
			req.AfterName = q.GetName()
		}
		if !page.GetMore() {
			return names, err
		}
	}
}

// read passes on the records of a range that exist, in any order, and some twice.
func (c *Cluster) read(ctx context.Context, t *logv1.Topic, r Range, each func(*logv1.Record)) error {
	lowest := t.GetLowest()
	for at := max(r.First, lowest); at < r.Next; {
		err := c.retry(ctx, func(ctx context.Context, extend func()) error {
			stream, err := c.topics().ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: t.GetName(), TopicId: t.GetId(), Offset: at, WithHoles: true})
			for err == nil && at < r.Next {
				var resp *logv1.ConsumeResponse
				resp, err = stream.Recv()
				if err == nil {
					extend()
					next := resp.GetHoleEnd()
					if rec := resp.GetRecord(); rec != nil {
						next = rec.GetOffset() + 1
						each(rec)
					}
					c.searched(Range{at, next})
					at = next
				}
			}
			// A stream that ends early has not shown the whole range, and the rest may have copies.
			if errors.Is(err, io.EOF) {
				return io.ErrUnexpectedEOF
			}
			return err
		})
		info, _ := apierr.From(err)
		if gone, ok := errors.AsType[apierr.OutOfRange](info.Err()); ok && gone.Lowest > at {
			// Retention has overtaken the search. Queues may pin what it has passed, so readJobs must cover that too.
			at, lowest = gone.Lowest, gone.Lowest
		} else if err != nil && info.Reason != apierr.ReasonTombstonesMissed { // a search needs no tombstones, so it resumes
			return fmt.Errorf("search topic %s: %w", t.GetName(), err)
		}
	}
	// A stream begins at the lowest offset. Without readJobs, the pinned records below it would stay.
	r.Next = min(r.Next, lowest)
	if r.First >= r.Next || !t.GetKeepUnfinished() {
		return nil
	}
	return c.readJobs(ctx, t.GetName(), r, each)
}

// readKey is read for all that the topic stores of a key, including tombstones. The node uses its index, or scans.
func (c *Cluster) readKey(ctx context.Context, t *logv1.Topic, key []byte, r Range, each func(*logv1.Record)) error {
	filter := func(rec *logv1.Record) {
		if rec.GetOffset() < r.Next && bytes.Equal(rec.GetKey(), key) {
			each(rec)
		}
	}
	req := &logv1.ReadKeyRequest{Topic: t.GetName(), TopicId: t.GetId(), Key: key, Offset: r.First, Linearizable: true, WithDeleted: true}
	for hasMore := true; hasMore && req.Offset < r.Next; {
		page, err := call(ctx, c, logv1.NewKeysClient(c.Conn).Read, req)
		if err != nil {
			return fmt.Errorf("search topic %s: %w", t.GetName(), err)
		}
		for _, rec := range page.GetRecords() {
			filter(rec)
		}
		c.searched(Range{max(req.Offset, t.GetLowest()), page.GetNext()})
		req.Offset = page.GetNext()
		hasMore = page.GetMore()
	}
	if !t.GetKeepUnfinished() {
		return nil
	}
	now, err := c.describe(ctx, t.GetName()) // the lowest offset may have overtaken the search
	if err != nil {
		return err
	}
	return c.readJobs(ctx, t.GetName(), Range{r.First, min(r.Next, now.GetLowest())}, filter)
}

// readJobs is read for the records that only queues keep.
func (c *Cluster) readJobs(ctx context.Context, topic string, r Range, each func(*logv1.Record)) error {
	queues, err := c.queues(ctx, topic)
	for _, queue := range queues {
		for at, hasMore := r.First, true; hasMore && at < r.Next; {
			page, err := call(ctx, c, logv1.NewJobsClient(c.Conn).List, &logv1.ListJobsRequest{Topic: topic, Queue: queue, Offset: at})
			if err != nil {
				return fmt.Errorf("search queue %s of topic %s: %w", queue, topic, err)
			}
			for _, j := range page.GetJobs() {
				at = j.GetOffset() + 1
				if at <= r.Next && j.GetRecord() != nil {
					j.Record.Offset = j.GetOffset()
					each(j.GetRecord())
				}
			}
			hasMore = page.GetMore()
		}
	}
	return err
}

// Purge makes the members remove from their files all that is deleted so far.
func (c *Cluster) Purge(ctx context.Context) (*logv1.EraseResponse, error) {
	return call(ctx, c, c.topics().Erase, &logv1.EraseRequest{})
}

// Compact starts the compaction of all that a topic with keys has now. id is as in Selection.
func (c *Cluster) Compact(ctx context.Context, topic string, id uint64) (*logv1.EraseResponse, error) {
	t, err := c.describe(ctx, topic)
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
