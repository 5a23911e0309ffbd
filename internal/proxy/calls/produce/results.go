package produce

import (
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// results gathers ops that get their outcome while an appender's mu is held, to tell their
// clients after it is released.
type results struct {
	unary     opQueue
	unawaited opQueue // ops that no handler waits for
	all       load
	streams   load   // the share of the total load that came from streams
	servedBy  string // the node that decided the outcomes
}

// add gives o its outcome. The appender's mu is held, and o is in no queue or batch any more.
func (res *results) add(o *op, offset record.Offset, duplicate bool, err error) {
	o.state = opDone
	o.offset = offset
	o.duplicate = duplicate
	o.err = err
	o.servedBy = res.servedBy
	res.release(o)
	switch {
	case o.lane != nil:
		// The lane gets its outcome under mu, not in deliver, where two goroutines could swap a stream's outcomes.
		o.finishInLane()
		res.unawaited.pushBack(o)
	case o.abandoned:
		// No handler would receive from o.done, and the op's next user would find a stale signal.
		res.unawaited.pushBack(o)
	default:
		res.unary.pushBack(o)
	}
}

// release stops counting o against the bounds. The appender's mu is held.
func (res *results) release(o *op) {
	all, streams := o.load()
	res.all.add(all)
	res.streams.add(streams)
	o.client.held.sub(load{1, int64(o.size)})
}

// refusal is the first refused part of a ProduceStream. To the client, a refusal means that no later record was
// appended. So the proxy reports it only after the stream's later records in flight have their outcomes.
type refusal struct {
	err       error
	overtaken bool // a later record is appended, or may be
}

// refuse calls res.add for an op whose part the leader has refused with err.
func (res *results) refuse(o *op, err error) {
	if c := o.client; o.lane != nil && c.refusal == nil && !isUnknown(err) {
		c.refusal = &refusal{err: err}
	}
	if !errors.As(err, new(apierr.Conflict)) && !errors.As(err, new(apierr.KeyConflict)) && !errors.As(err, new(apierr.AlreadyDone)) {
		o.position = 0 // the client learns nothing about the log
	}
	res.add(o, 0, false, err)
}

func isUnknown(err error) bool { return errors.As(err, new(apierr.OutcomeUnknown)) }

// finishInLane passes the outcome of o to its lane. The appender's mu is held.
func (o *op) finishInLane() {
	c, err := o.client, o.err
	if err != nil {
		// The stream's waiting records must not be appended after this failure (X14).
		c.closed = true
	}
	if r := c.refusal; r != nil {
		r.overtaken = r.overtaken || err == nil || isUnknown(err)
		if c.held.count > c.waiting.n {
			// Later records are in flight, and the refusal would tell the client that none of them is appended.
			return
		}
		err = r.err
		if r.overtaken {
			err = fmt.Errorf("%w: this record was refused (%s), but later ones may be appended", apierr.OutcomeUnknown{}, r.err.Error())
		}
	}
	o.lane.finish(outcome{o.offset, o.position, o.size, o.duplicate, o.locations, o.isRun()}, o.servedBy, err)
}

// keep makes the bytes of o continue to count against the bounds, although o has been passed to res.add. They are still
// in b, which may have to be resent for as long as its outcome is unknown.
func (res *results) keep(b *batch, o *op) {
	if o.kafka != nil {
		b.keptMemory = append(b.keptMemory, o.memory)
		o.memory = membudget.Reservation{}
		return
	}
	rec := load{bytes: int64(o.size - opCost)}
	b.kept.add(rec)
	res.all.sub(rec)
	if o.lane != nil {
		b.keptOfStreams.add(rec)
		res.streams.sub(rec)
	}
}

// end releases b. Each of its ops has been passed to res.add or queued again.
func (res *results) end(b *batch) {
	b.failSpan("the batch was not appended, or its outcome is not known") // unless it has ended
	res.all.add(b.kept)
	res.streams.add(b.keptOfStreams)
	b.free()
}

// deliver wakes the clients, and releases what the ops held. No mu is held.
func (res *results) deliver(svc *Service) {
	// Capacity is freed first, or a client that calls again at once could be refused for its own finished record.
	svc.limit.release(res.all, res.streams)
	for o := res.unawaited.head; o != nil; o = res.unawaited.head {
		res.unawaited.remove(o)
		svc.ops.put(o)
	}
	for o := res.unary.head; o != nil; o = res.unary.head {
		// The op leaves the list before the signal, after which its handler may recycle it.
		res.unary.remove(o)
		if o.kafka != nil {
			o.kafka.finish(o)
			continue
		}
		o.done <- struct{}{}
	}
}
