package produce

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/pkg/apierr"
)

// expireStep is the shortest time between two scans for expired records. It is needed because each scan visits all
// waiting records, and every client may have a different deadline.
const expireStep = 5 * time.Millisecond

// expire ends the records that have waited too long for a leader, and all records if the cluster
// takes none (see route.Table.LeaderRefusal). It returns when to look again, or 0 if nothing can expire now.
func (a *appender) expire(now int64) (next int64) {
	var res results
	a.mu.Lock()
	defer func() {
		a.mu.Unlock()
		res.deliver(a.svc)
	}()
	if a.stalledSince == 0 {
		// The leader makes progress, so every queued record gets its turn.
		return 0
	}
	isRefused := a.svc.relay.Tables.Load().LeaderRefusal() != nil
	hasExpired := func(o *op) bool {
		if isRefused {
			return true
		}
		due := max(o.queuedAt, a.stalledSince) + int64(a.svc.relay.HoldTimeout)
		if o.due != 0 {
			due = min(due, o.due)
		}
		if due <= now {
			return true
		}
		if next == 0 || due < next {
			next = due
		}
		return false
	}
	building := false
	for _, b := range a.inflight {
		if !b.built {
			building = true // its sender is using the ops
			continue
		}
		for i, o := range b.ops {
			if o != nil && hasExpired(o) {
				// Only the op leaves. The batch keeps its bytes, since the log recognises a resend by its numbers
				// alone (X11).
				b.ops[i] = nil
				res.add(o, 0, false, a.svc.unknown())
				res.keep(b, o)
				a.svc.metrics.expired.Inc()
			}
		}
	}
	if building {
		// The waiting records come after the ops of that batch, and a stream must get its outcomes in order.
		return now + int64(expireStep)
	}
	var expired []*op
	for _, c := range a.queue.heap {
		for o := c.waiting.head; o != nil; o = o.next {
			// No record of a stream may follow one that has failed, even if it has time left (X14).
			if c.closed || hasExpired(o) {
				expired = append(expired, o)
			}
		}
	}
	// Removing an op reorders the heap, so it cannot happen during the scan.
	for _, o := range expired {
		a.queue.remove(o)
		res.add(o, 0, false, a.notSent())
		a.svc.metrics.expired.Inc()
	}
	if next != 0 {
		next = max(next, now+int64(expireStep))
	}
	return next
}

// dropAbandoned drops the batches in flight if no client waits for any of them, and returns whether it did. No
// stream is open.
//
// Their clients may have repeated the records through another proxy. After a long partition the log would
// have forgotten those request ids, and would append the records again. The next epoch fences the copies that
// are still on their way.
func (a *appender) dropAbandoned() bool {
	a.expire(a.svc.now())
	isAwaited := func(b *batch) bool {
		return slices.ContainsFunc(b.ops, func(o *op) bool { return o != nil && !o.abandoned })
	}
	var res results
	a.mu.Lock()
	drops := len(a.inflight) > 0 && !slices.ContainsFunc(a.inflight, isAwaited)
	if drops {
		a.fail(&res, len(a.inflight), apierr.OutcomeUnknown{})
		// The log may or may not have used the dropped sequence numbers, so no number in this epoch is safe.
		a.renumber()
	}
	a.mu.Unlock()
	res.deliver(a.svc)
	return drops
}

// notSent returns the error for a record that was never sent, with the reason if it is
// known. mu is held.
func (a *appender) notSent() error {
	if err := a.svc.relay.Tables.Load().LeaderRefusal(); err != nil {
		return err
	}
	if overloaded := a.overloaded; overloaded != nil {
		return apierr.Overloaded{RetryAfter: pushback, Why: overloaded.Why, Limit: overloaded.Limit, IsDiskLow: overloaded.IsDiskLow}
	}
	if a.svc.relay.Ending().Err() != nil {
		return relay.ErrStoppedUnsent
	}
	return apierr.NotSent{Why: a.whyNotSent}
}

// unknown returns the error for a record in flight whose client gets no outcome, with the cause if it is known.
func (svc *Service) unknown() error {
	if svc.relay.Ending().Err() != nil {
		return relay.ErrStoppedInDoubt
	}
	return svc.relay.Tables.Load().UnknownOutcome()
}
