package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/settings/defaults"
	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

var (
	// ErrGiveUp makes a record a dead letter at once, if the function of [Queue.Work] returns or wraps it.
	ErrGiveUp = errors.New("given up")
	// ErrRelease returns a record to the queue without counting an attempt, if the function of [Queue.Work] returns or wraps it.
	ErrRelease = errors.New("released")
	// ErrLeaseLost is the cause with which [Queue.Work] cancels the context of a record that another worker may have
	// received. Only a server can report that a lease is lost. While no server responds, Work does not cancel the
	// context, and only passes the errors to OnError.
	ErrLeaseLost = errors.New("the lease is lost, so another worker may have the record")
)

// WorkOptions are the options of [Queue.Work].
type WorkOptions struct {
	// Workers is how many records are handled at a time. 0 means 1. Workers beyond the queue's max_in_flight stay idle.
	Workers int
	// Backoff is the delay after a record's first failure. It doubles with each further one, up to MaxBackoff. 0 means 1
	// second. With too short a delay, a brief outage uses up a record's attempts.
	Backoff time.Duration
	// MaxBackoff is the longest delay, at most 12 hours. 0 means 10 minutes, or Backoff if that is longer.
	MaxBackoff time.Duration
	// Grace is how long running calls of the function may continue after Work's context ends, before Work cancels their
	// contexts. If the function then returns an error, the attempt counts as failed. 0 means 30 seconds.
	Grace time.Duration
	// OnError, if set, gets the errors after which Work continues, such as a server that cannot be reached.
	// Several goroutines may call it at once.
	OnError func(error)
}

// delay returns the time from a failed attempt to the next.
func (o *WorkOptions) delay(attempt uint32) time.Duration {
	d := cmp.Or(o.Backoff, defaults.WorkBackoff)
	limit := min(cmp.Or(o.MaxBackoff, max(d, 10*time.Minute)), 12*time.Hour)
	return wait.Doubled(d, int(attempt)-1, limit)
}

// Work calls fn for the records of the queue, and extends the lease of each while fn runs. If fn returns
// nil, the record is done. Otherwise it is redelivered after a delay, and finally becomes a dead letter with
// the error as its reason. A record is also redelivered after a crash or a change of leader;
// [Client.ProduceDone] appends its output only once.
//
// Work waits for the topic to be created, and outlives restarts of servers. It stops receiving when ctx
// ends, the queue or its topic is deleted, or the server refuses a call. It then waits for the running calls of fn,
// takes up to 15 seconds to acknowledge each, and returns the first failure or else ctx.Err().
func (q *Queue) Work(ctx context.Context, opt WorkOptions, fn func(context.Context, *logv1.Delivery) error) error {
	if opt.OnError == nil {
		opt.OnError = func(error) {}
	}
	p := &pool{queue: q, opt: opt, fn: fn, polling: make(chan struct{}, maxPolling), running: make(map[record.Mark]*job)}
	workers, receiveCtx := errgroup.WithContext(ctx)
	receiveCtx, p.stop = context.WithCancel(receiveCtx)
	defer p.stop()
	for range max(opt.Workers, 1) {
		workers.Go(func() error { return p.work(receiveCtx) })
	}
	return cmp.Or(workers.Wait(), ctx.Err())
}

// maxPolling is how many workers may wait in Receive at a time. Thousands of them would use up the connection's limit
// of concurrent calls, and delay acknowledgements.
const maxPolling = 64

// lateAnswerGrace is how long after the end of Work's context a worker still accepts a record that is on its
// way. Dropping the record would cost it an attempt.
const lateAnswerGrace = 250 * time.Millisecond

// maxLowDiskAttempts is how many times a worker tries to report a failed record while the cluster has no disk space for
// a dead letter.
const maxLowDiskAttempts = 5

// pool is the state of one call of Work.
type pool struct {
	queue     *Queue
	opt       WorkOptions
	fn        func(context.Context, *logv1.Delivery) error
	stop      context.CancelFunc // ends the receiving
	polling   chan struct{}      // has a token for each worker that receives
	exists    atomic.Bool        // a Receive has succeeded, so a missing topic must have been deleted
	throttled atomic.Int32       // the number of acknowledgements and extensions that request_rate is delaying

	mu      sync.Mutex
	running map[record.Mark]*job // by job.key; guarded by mu
}

// job is a record for which fn runs.
type job struct {
	key    record.Mark // the same for all receipts of the record
	offset uint64

	// pool.mu guards these:

	receipt   string             // the receipt of the newest delivery
	lease     time.Duration      // the lease of the newest delivery
	interrupt context.CancelFunc // ends the extensions of an earlier delivery; nil before keepLease runs
}

// work handles one record after the other. It returns nil when ctx ends.
func (p *pool) work(ctx context.Context) (err error) {
	var got []*logv1.Delivery
	for worker := rand.Text(); err == nil && (len(got) > 0 || ctx.Err() == nil); {
		if len(got) == 0 {
			got, err = p.receive(ctx, worker)
		} else {
			worker = rand.Text() // only the calls that ask for the same record share a name
			got, err = p.handle(ctx, got[0], worker)
		}
	}
	return err
}

// receive returns the next record, or none if none came in time or ctx has ended.
func (p *pool) receive(ctx context.Context, worker string) ([]*logv1.Delivery, error) {
	p.polling <- struct{}{}
	defer func() { <-p.polling }()
	if !p.awaitRate(ctx) {
		return nil, nil
	}
	callCtx, cancel := withGrace(ctx, lateAnswerGrace)
	defer cancel()
	var existed bool // when the last call began
	canRetry := p.withErrorReports(func(err error) bool {
		return (canRetryCall(err) || !existed && isWorthWaiting(err)) && p.awaitRate(ctx)
	})
	got, err := retry(callCtx, canRetry, func(ctx context.Context) ([]*logv1.Delivery, error) {
		opt := ReceiveOptions{Worker: worker}
		if existed = p.exists.Load(); existed { // the first call does not wait, so an idle pool learns of the queue too
			opt.Wait = longPoll
		}
		return p.queue.Receive(ctx, opt)
	})
	if err == nil {
		p.exists.Store(true)
	}
	if err != nil && ctx.Err() == nil {
		p.stop() // before another worker takes the polling token, since its Receive would recreate a deleted queue
		return nil, err
	}
	return got, nil
}

// awaitRate blocks while the limit request_rate delays an acknowledgement or an extension. It returns false if ctx has
// ended.
func (p *pool) awaitRate(ctx context.Context) bool {
	for p.throttled.Load() > 0 && wait.Sleep(ctx, minPause) == nil {
	}
	return ctx.Err() == nil
}

// withErrorReports wraps canRetry, and passes the errors that canRetry accepts to OnError.
func (p *pool) withErrorReports(canRetry func(error) bool) func(error) bool {
	return func(err error) bool {
		ok := canRetry(err)
		if ok {
			p.opt.OnError(err)
		}
		return ok
	}
}

// handle runs fn for d, and acknowledges the outcome. It returns the worker's next record, if the response has one.
func (p *pool) handle(ctx context.Context, d *logv1.Delivery, worker string) ([]*logv1.Delivery, error) {
	j := p.begin(d)
	if j == nil {
		return nil, nil
	}
	failure := p.run(ctx, j, d)
	p.forget(j)
	req := &logv1.AckRequest{Action: logv1.AckAction_ACK_ACTION_DONE, Receipts: []string{p.receipt(j)}}
	switch {
	case errors.Is(failure, ErrGiveUp):
		req.Action, req.Reason = logv1.AckAction_ACK_ACTION_GIVE_UP, failure.Error()
	case failure != nil:
		req.Action, req.Reason, req.DelayMs = logv1.AckAction_ACK_ACTION_RETRY, failure.Error(), millis(p.opt.delay(d.GetAttempt()))
	case ctx.Err() == nil && p.throttled.Load() == 0:
		if got, ok := p.ackAndReceive(ctx, req.GetReceipts(), worker); ok {
			return got, nil
		}
	}
	ctx, cancel := withGrace(ctx, finalCallTimeout)
	defer cancel()
	switch _, err := p.send(ctx, req); {
	case err == nil:
	case ctx.Err() == nil && isLowDiskRefusal(req, err):
		p.opt.OnError(fmt.Errorf("offset %d comes again after its lease: %w", j.offset, err))
	default:
		return nil, fmt.Errorf("acknowledging offset %d: %w", j.offset, err)
	}
	return nil, nil
}

// isLowDiskRefusal reports whether req may make a dead letter, and err says that the cluster is low on disk space.
func isLowDiskRefusal(req *logv1.AckRequest, err error) bool {
	info, _ := apierr.From(err)
	isFailure := req.GetAction() == logv1.AckAction_ACK_ACTION_RETRY || req.GetAction() == logv1.AckAction_ACK_ACTION_GIVE_UP
	return isFailure && info.Metadata[apierr.KeyDisk] != ""
}

// send retries an acknowledgement or an extension until ctx ends. If the limit request_rate refuses the request, the
// pool receives no new records until send returns: those calls would use up the rate, and the leases of running records
// would expire. If the cluster has no disk space for a dead letter, send gives up after maxLowDiskAttempts attempts,
// since the worker can still finish other records.
func (p *pool) send(ctx context.Context, req *logv1.AckRequest) (*logv1.AckResponse, error) {
	var counted int32
	var lowDiskAttempts int
	defer func() { p.throttled.Add(-counted) }()
	return p.queue.send(ctx, p.withErrorReports(func(err error) bool {
		if info, _ := apierr.From(err); counted == 0 && info.Metadata[apierr.KeyLimit] == "request_rate" {
			counted = 1
			p.throttled.Add(1)
		}
		if isLowDiskRefusal(req, err) {
			lowDiskAttempts++
		}
		return ctx.Err() == nil && canRetryCall(err) && lowDiskAttempts < maxLowDiskAttempts
	}), req)
}

// ackAndReceive makes one attempt to acknowledge a record and to lease the next one. If the response is lost, the
// worker's next Receive returns the newly leased record.
func (p *pool) ackAndReceive(ctx context.Context, receipts []string, worker string) (_ []*logv1.Delivery, ok bool) {
	ctx, cancel := withGrace(ctx, lateAnswerGrace)
	defer cancel()
	req := &logv1.AckRequest{Action: logv1.AckAction_ACK_ACTION_DONE, Receipts: receipts, NextRecords: 1, Worker: worker}
	res, err := p.queue.send(ctx, func(error) bool { return false }, req)
	return res.GetDeliveries(), err == nil
}

// run returns the result of fn, and keeps the lease until then.
func (p *pool) run(ctx context.Context, j *job, d *logv1.Delivery) error {
	graceCtx, cancel := withGrace(ctx, cmp.Or(p.opt.Grace, 30*time.Second))
	defer cancel()
	leaseCtx, cancelLease := context.WithCancelCause(graceCtx)
	defer cancelLease(nil)
	var keeper sync.WaitGroup
	defer keeper.Wait()
	keeperCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	keeper.Go(func() {
		if p.keepLease(keeperCtx, j) {
			p.forget(j)
			cancelLease(ErrLeaseLost)
			p.opt.OnError(fmt.Errorf("offset %d: %w", j.offset, ErrLeaseLost))
		}
	})
	return p.fn(leaseCtx, d)
}

// keepLease extends the lease of j until ctx ends, the record is finished or the lease is lost.
func (p *pool) keepLease(ctx context.Context, j *job) (lost bool) {
	for {
		current, cancel := context.WithCancel(ctx)
		p.mu.Lock()
		receipt, lease := j.receipt, j.lease
		j.interrupt = cancel
		p.mu.Unlock()
		lost = p.extend(current, receipt, lease)
		isRedelivered := current.Err() != nil && ctx.Err() == nil
		cancel()
		if !isRedelivered {
			return lost
		}
	}
}

// extend is keepLease for one delivery.
func (p *pool) extend(ctx context.Context, receipt string, lease time.Duration) (lost bool) {
	// The interval is at most 10 seconds, so that a new leader soon learns of the lease.
	for wait.Sleep(ctx, min(max(lease/3, 20*time.Millisecond), 10*time.Second)) == nil {
		req := &logv1.AckRequest{Action: logv1.AckAction_ACK_ACTION_EXTEND, Receipts: []string{receipt}}
		switch res, err := p.send(ctx, req); {
		case ctx.Err() != nil:
		case apierr.ReasonOf(err) == apierr.ReasonQueueNotFound:
			return true
		case err != nil:
			p.opt.OnError(err)
		case res.GetResults()[0] == logv1.AckResult_ACK_RESULT_ALREADY_DONE: // perhaps by fn, with ProduceDone
			return false
		case res.GetResults()[0] == logv1.AckResult_ACK_RESULT_STALE:
			return true
		case res.GetLeaseMs() > 0: // nodes of older versions do not report the lease
			lease = time.Duration(res.GetLeaseMs()) * time.Millisecond
		}
	}
	return false
}

// begin returns the job for d. A new leader delivers running records again: then the running job gets the
// new receipt and lease, which may be shorter, and begin returns nil.
func (p *pool) begin(d *logv1.Delivery) *job {
	j := &job{offset: d.GetRecord().GetOffset(), lease: time.Duration(d.GetLeaseMs()) * time.Millisecond, receipt: d.GetReceipt()}
	if mark, err := record.ParseToken("receipt", j.receipt); err == nil { // a later version may have another form
		j.key = record.Mark{Epoch: mark.Epoch, Offset: mark.Offset}
		p.mu.Lock()
		defer p.mu.Unlock()
		if running := p.running[j.key]; running != nil {
			running.receipt, running.lease = j.receipt, j.lease
			if running.interrupt != nil {
				running.interrupt()
			}
			return nil
		}
		p.running[j.key] = j
	}
	return j
}

// forget removes j from the running jobs, so that the next delivery of its record starts a new job.
func (p *pool) forget(j *job) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running[j.key] == j {
		delete(p.running, j.key)
	}
}

func (p *pool) receipt(j *job) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return j.receipt
}
