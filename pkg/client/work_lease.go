package client

import (
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// jobID names a job. A topic's only partition is 0, so its jobs keep their ids when it grows.
type jobID struct {
	partition uint32
	offset    uint64
}

func jobIDOf(d *logv1.Delivery) jobID { return jobID{d.GetPartition(), d.GetRecord().GetOffset()} }

func (id jobID) String() string {
	if id.partition == 0 {
		return fmt.Sprintf("offset %d", id.offset)
	}
	return fmt.Sprintf("offset %d of partition %d", id.offset, id.partition)
}

// keeper extends the lease of the job that one worker runs. Its timer serves all jobs of that worker, so a short job needs
// no goroutine. pool.mu guards its other fields.
type keeper struct {
	pool      *pool
	timer     *time.Timer
	job       jobID
	receipt   string                  // of the newest delivery
	interval  time.Duration           // between extensions
	cancelJob context.CancelCauseFunc // nil while there is no lease to keep
	interrupt context.CancelFunc      // ends the extension in flight; nil if there is none
}

// begin keeps the lease of d. A running record can come again, after its lease has expired. Then the running job
// gets the new receipt and lease, which may be shorter, and begin returns false.
func (k *keeper) begin(d *logv1.Delivery, cancelJob context.CancelCauseFunc) bool {
	p := k.pool
	job := jobIDOf(d)
	p.mu.Lock()
	defer p.mu.Unlock()
	holder := p.running[job]
	// After a rewind, the same offset is a new job, which the running one must not finish.
	if holder == nil || !isSameEpoch(holder.receipt, d.GetReceipt()) {
		holder = k
		p.running[job] = k
		k.job = job
		k.cancelJob = cancelJob
	}
	holder.receipt = d.GetReceipt()
	holder.schedule(d.GetLeaseMs())
	return holder == k
}

// isSameEpoch reports whether two receipts for one offset name the same job. A later version may have another form.
func isSameEpoch(a, b string) bool {
	x, errX := record.ParseToken("receipt", a)
	y, errY := record.ParseToken("receipt", b)
	return errX == nil && errY == nil && x.Epoch == y.Epoch
}

// end stops the extensions, and returns the newest receipt.
func (k *keeper) end() string {
	k.pool.mu.Lock()
	defer k.pool.mu.Unlock()
	k.forget()
	return k.receipt
}

// forget makes the next delivery of the record start a new job; pool.mu is held.
func (k *keeper) forget() {
	k.timer.Stop()
	k.endExtension()
	k.cancelJob = nil
	// A job of a later epoch may have taken the offset, and must stay registered.
	if k.pool.running[k.job] == k {
		delete(k.pool.running, k.job)
	}
}

// schedule sets the time of the next extension; pool.mu is held.
func (k *keeper) schedule(leaseMs uint32) {
	// The interval is at most 10 seconds, so that the worker soon learns of a cancel, and a new leader of the worker.
	k.interval = min(max(time.Duration(leaseMs)*time.Millisecond/3, 20*time.Millisecond), 10*time.Second)
	k.endExtension()
	if k.timer == nil {
		k.timer = time.AfterFunc(k.interval, k.startExtension)
	} else {
		k.timer.Reset(k.interval)
	}
}

func (k *keeper) endExtension() {
	if k.interrupt != nil {
		k.interrupt()
		k.interrupt = nil
	}
}

func (k *keeper) startExtension() {
	p := k.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if k.cancelJob == nil || k.interrupt != nil { // the timer was stopped too late
		return
	}
	// A job may run on after its context has ended, and would go to another worker without its lease.
	ctx, cancel := context.WithCancel(context.WithoutCancel(p.runCtx))
	k.interrupt = cancel
	interval := k.interval
	call := p.ack(&logv1.AckRequest{Action: logv1.AckAction_ACK_ACTION_EXTEND, Receipts: []string{k.receipt}})
	p.extending.Go(func() {
		res, err := p.send(ctx, interval, apierr.CanRetryIdempotent, call) // a new leader waits only one lease
		if err := k.noteExtension(ctx, res, err); err != nil {
			p.opt.OnError(err)
		}
	})
}

// noteExtension acts on the result of an extension, and returns the error to report.
func (k *keeper) noteExtension(ctx context.Context, res *logv1.AckResponse, err error) error {
	k.pool.mu.Lock()
	defer k.pool.mu.Unlock()
	if ctx.Err() != nil { // the keeper has another receipt by now
		return nil
	}
	k.endExtension()
	switch {
	case apierr.ReasonOf(err) == apierr.ReasonQueueNotFound, err == nil && res.GetResults()[0] == logv1.AckResult_ACK_RESULT_STALE:
		k.cancelJob(ErrLeaseLost)
		k.forget()
		return fmt.Errorf("%s: %w", k.job, ErrLeaseLost)
	case err == nil && res.GetResults()[0] == logv1.AckResult_ACK_RESULT_ALREADY_DONE: // perhaps by fn, with ProduceDone
	case res.GetLeaseMs() > 0:
		k.schedule(res.GetLeaseMs())
	default: // the extension has failed
		k.timer.Reset(k.interval)
	}
	return err
}
