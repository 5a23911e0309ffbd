package dispatch

import (
	"context"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Finish is a worker's report that records are done, and the answer to it.
type Finish struct {
	Queue    record.Consumer
	Receipts []string
	Next     int    // how many further records the worker wants
	Worker   string // optional

	Verdicts   []machine.Verdict // as Ack returns them
	Deliveries []Delivery
	Err        error

	marks   []record.Mark
	applied Proposal
}

// Finish commits the receipts of several workers at once, leases further records to them without waiting, and sets
// each answer. It skips a Finish whose Err is set. If it has leased any record, it returns the position up to which
// the leader's log is readable.
func (d *Dispatcher) Finish(ctx context.Context, principal string, all ...*Finish) (position record.Position) {
	for _, f := range all {
		if f.Err == nil {
			f.Err = (&ReceiveRequest{Worker: f.Worker, Max: f.Next}).check("next_records")
		}
		if f.Err == nil {
			f.marks, f.Err = d.parse(ctx, f.Queue, "receipts", f.Receipts...)
		}
	}
	t := d.current.Load()
	for _, f := range all { // queue the marks back to back, so that they share an entry
		if f.Err == nil {
			f.applied, f.Err = d.raft.Mark(f.marks...)
		}
	}
	for _, f := range all {
		if f.Err == nil {
			verdicts, err := f.applied(ctx)
			f.Verdicts, f.Err = checkVerdicts(f.Queue, verdicts, err)
		}
	}
	bytesLeft := maxAnswerBytes
	for _, f := range all {
		if f.Err == nil && f.Next > 0 && bytesLeft > 0 && t != nil {
			p := t.leaseNext(ctx, principal, f, bytesLeft)
			f.Deliveries, bytesLeft, position = p.deliveries, bytesLeft-p.bytes, max(position, p.Topic.Position)
		}
	}
	return position
}

// leaseNext leases records for f, whose marks are applied. Their entry follows everything that was confirmed
// before the call, so no ReadIndex is needed. After a failure the worker gets no record, and its Receive
// reports why.
func (t *term) leaseNext(ctx context.Context, principal string, f *Finish, bytesLeft int) pick {
	rc := &receiver{t: t, q: t.queue(f.Queue), name: f.Queue, epoch: f.marks[0].Epoch, max: f.Next, maxBytes: bytesLeft, isAfterAck: true}
	if f.Worker != "" {
		rc.worker = worker{principal, f.Worker}
		ctx, rc.stop = context.WithCancelCause(ctx)
		defer rc.register()()
	}
	p, _ := rc.take(ctx)
	return p
}
