package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxAcking is how many batches a pool has in flight. With fewer, a finished job waits longer for its call. With more,
	// fewer jobs share the cost of a call.
	maxAcking = 4
	// maxLowDiskAttempts is how many times a worker tries to report a failed record while the cluster has no disk space for
	// a dead letter.
	maxLowDiskAttempts = 5
	// releaseDelay keeps a released job from circling between the queue and a worker that cannot run it.
	releaseDelay = time.Second
)

// outcome is the result of one attempt.
type outcome struct {
	job     jobID
	attempt uint32
	receipt string
	err     error
}

// ackBatch is a call that finishes the jobs of several workers, and leases one more for each. The first of them sends it.
type ackBatch struct {
	receipts []string          // guarded by pool.mu while this is pool.batch
	next     []*logv1.Delivery // set before done is closed
	done     chan struct{}
}

// finish acknowledges a job, and returns the worker's next one, if there is one.
func (p *pool) finish(ctx context.Context, o outcome) (next *logv1.Delivery, err error) {
	b, i := p.joinBatch(o.receipt)
	if i == 0 {
		b.next, err = p.sendBatch(ctx, b, o)
		if err != nil {
			p.stop() // before the others call Receive, which could create the queue in a new topic of that name
		}
		close(b.done)
	}
	<-b.done
	if i < len(b.next) {
		next = b.next[i]
	}
	return next, err
}

func (p *pool) joinBatch(receipt string) (_ *ackBatch, index int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.batch == nil || len(p.batch.receipts) == maxJobsPerCall {
		p.batch = &ackBatch{done: make(chan struct{})}
	}
	p.batch.receipts = append(p.batch.receipts, receipt)
	return p.batch, len(p.batch.receipts) - 1
}

// sendBatch makes one attempt at the combined call. After a failure, it retries the two parts separately. The Receive has the
// same worker name, so it returns the records of a lost response.
func (p *pool) sendBatch(ctx context.Context, b *ackBatch, first outcome) ([]*logv1.Delivery, error) {
	worker := rand.Text()
	if next, ok := p.ackAndReceive(ctx, b, worker); ok {
		return next, nil
	}
	if err := p.report(ctx, first, p.ack(&logv1.AckRequest{Action: logv1.AckAction_ACK_ACTION_DONE, Receipts: b.receipts})); err != nil {
		return nil, err
	}
	return p.receive(ctx, ReceiveOptions{Worker: worker, Max: uint32(len(b.receipts))})
}

// ackAndReceive waits for the batch's turn. Other workers can join until then.
func (p *pool) ackAndReceive(ctx context.Context, b *ackBatch, worker string) (_ []*logv1.Delivery, ok bool) {
	p.acking <- struct{}{}
	defer func() { <-p.acking }()
	p.mu.Lock()
	// The batch closes before it is sent. A receipt that joined later would never be acknowledged.
	if p.batch == b {
		p.batch = nil
	}
	p.mu.Unlock()
	if ctx.Err() != nil || !p.isReady() {
		return nil, false
	}
	res, err := p.queue.send(p.leaseCtx, never, &logv1.AckRequest{
		Action: logv1.AckAction_ACK_ACTION_DONE, Receipts: b.receipts, NextRecords: uint32(len(b.receipts)), Worker: worker, Process: processName(),
	})
	return res.GetDeliveries(), err == nil
}

func (p *pool) giveUp(ctx context.Context, o outcome) error {
	return p.report(ctx, o, p.ack(&logv1.AckRequest{Action: logv1.AckAction_ACK_ACTION_GIVE_UP, Receipts: []string{o.receipt}, Reason: o.err.Error()}))
}

// fail returns a job to the queue.
func (p *pool) fail(ctx context.Context, o outcome) error {
	if released, ok := errors.AsType[releaseError](o.err); ok {
		return p.release(ctx, o, min(released.delay, record.MaxDelay))
	}
	switch {
	case p.isShutdown(ctx, o.err):
		return p.release(ctx, o, 0)
	case errors.Is(o.err, ErrRelease):
		return p.release(ctx, o, releaseDelay)
	}
	return p.retry(ctx, o)
}

func (p *pool) retry(ctx context.Context, o outcome) error {
	q := p.queue
	req := &logv1.RetryRequest{Topic: q.topic, Queue: q.name, Receipts: []string{o.receipt}, Reason: cutReason(o.err.Error())}
	req.Crashed = errors.Is(o.err, ErrCrashed)
	if p.opt.Backoff != 0 {
		req.DelayMs = new(longMillis(p.opt.delay(o.attempt)))
	}
	return p.report(ctx, o, func(ctx context.Context) (*logv1.AckResponse, error) { return q.client.jobs.Retry(ctx, req) })
}

func (p *pool) release(ctx context.Context, o outcome, delay time.Duration) error {
	q := p.queue
	req := &logv1.ReleaseRequest{Topic: q.topic, Queue: q.name, Receipts: []string{o.receipt}, DelayMs: longMillis(delay)}
	return p.report(ctx, o, func(ctx context.Context) (*logv1.AckResponse, error) { return q.client.jobs.Release(ctx, req) })
}

// ackCall makes one attempt at a call with receipts.
type ackCall func(context.Context) (*logv1.AckResponse, error)

func (p *pool) ack(req *logv1.AckRequest) ackCall {
	return func(ctx context.Context) (*logv1.AckResponse, error) { return p.queue.send(ctx, never, req) }
}

// report retries the call that ends an attempt. If the cluster has no disk space for a dead letter, it soon gives up, since the
// worker can still finish other records.
func (p *pool) report(ctx context.Context, o outcome, call ackCall) error {
	// The attempt is over. If a shutdown stopped its report, a finished job would run again.
	ctx, cancel := withGrace(ctx, finalCallTimeout)
	defer cancel()
	lowDiskAttempts := 0
	_, err := p.send(ctx, attemptTimeout, func(err error) bool {
		if info, _ := apierr.From(err); o.err != nil && info.Metadata[apierr.KeyDisk] != "" {
			lowDiskAttempts++
		}
		return apierr.CanRetryIdempotent(err) && lowDiskAttempts < maxLowDiskAttempts
	}, call)
	if lowDiskAttempts == maxLowDiskAttempts {
		p.opt.OnError(fmt.Errorf("%s comes again after its lease: %w", o.job, err))
	} else if err != nil {
		return fmt.Errorf("acknowledging %s: %w", o.job, err)
	}
	return nil
}

// send is retryEvery for an acknowledgement or an extension. If the limit request_rate refuses the request, the pool
// receives no new records until send returns: those calls would use up the rate, and the leases of running records would expire.
func (p *pool) send(ctx context.Context, interval time.Duration, canRetry func(error) bool, call ackCall) (*logv1.AckResponse, error) {
	var counted int32
	defer func() { p.throttled.Add(-counted) }()
	return retryEvery(ctx, interval, p.withErrorReports(func(err error) bool {
		if info, _ := apierr.From(err); counted == 0 && info.Metadata[apierr.KeyLimit] == "request_rate" {
			counted = 1
			p.throttled.Add(1)
		}
		return ctx.Err() == nil && canRetry(err)
	}), call)
}
