package produce

import (
	"errors"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/route"
)

// sendPerKiB is the time per KiB that a batch gets to reach the leader, in addition to AckTimeout. Without it, a large
// batch on a slow link would be resent again and again. The extra time never raises the total above half of the hold
// timeout, which leaves the other half for a second try.
const sendPerKiB = time.Second / 64

// hint is the leader that a node named in a refusal. It applies until a table has that leader or a later term.
type hint struct {
	id   string
	term uint64
}

// leader returns the node to append to, according to the hint and table t, or nil.
func (h *hint) leader(t *route.Table) route.Upstream {
	if h.id == "" {
		return t.Leader
	}
	if t.Term > h.term || t.Term == h.term && t.Leader != nil && t.Leader.ID() == h.id {
		*h = hint{}
		return t.Leader
	}
	if up := t.Nodes[h.id]; up != nil {
		return up
	}
	return t.Leader
}

// run drives the appender until it has been idle for long enough or the proxy closes. It
// chooses the leader, watches the stream to it, and decides when to try again.
func (a *appender) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var (
		h        hint
		failures int          // streams in a row without an acknowledgement
		tried    *route.Table // the routing table used for the last of those streams
		hop      bool         // the next try follows a fresh hint
		after    time.Duration
	)
	for {
		if !a.awaitWork(timer) {
			return
		}
		t := a.svc.relay.Tables.Load()
		up := h.leader(t)
		if up == nil {
			a.stall()
			a.hold(timer, t, -1)
			continue
		}
		if failures > 0 && t == tried && !hop {
			pause := max(after, relay.Backoff(failures))
			if !a.svc.retries.Spend() {
				pause = max(pause, relay.MaxBackoff)
			}
			a.hold(timer, t, pause)
			tried = nil
			continue
		}
		if a.dropAbandoned() {
			continue
		}
		if failures > 0 {
			a.svc.metrics.retries.Inc()
		}
		s := a.open(up)
		err := a.watch(s, t, &h, timer)
		a.mu.Lock()
		progress := a.acks > 0
		a.mu.Unlock()
		a.doubtTopics(err)
		v := a.settle(err, up.ID())
		if progress {
			failures = 0
		}
		failures++
		tried, hop, after = t, false, 0
		switch {
		case errors.Is(err, errIdle):
			failures = 0
			continue
		case errors.Is(err, errMoved):
			tried = nil
		default:
			hop, after = a.learn(up, err, &h)
		}
		if v == refusedCaller || v == refusedContent {
			// The refusal was the final answer for its records. Sending the next records is not a retry, so it takes
			// nothing from the retry budget.
			failures = 0
		}
		a.stall()
		a.svc.relay.Logger.Debug("append stream ended", "principal", a.principal, "node", up.ID(), "err", err)
	}
}

// learn updates h from err, which ended a stream, and reports what it has learned to package control. It returns
// whether there is a new leader to try at once, and how long the node has asked the proxy to wait.
func (a *appender) learn(up route.Upstream, err error, h *hint) (hop bool, after time.Duration) {
	info, _ := apierr.From(err)
	from := up.ID()
	switch info.Reason {
	case apierr.ReasonNotLeader:
		var nl apierr.NotLeader
		_ = errors.As(info.Err(), &nl)
		a.svc.relay.Hints.NotLeader(from, nl.Leader, nl.Address, nl.Term)
		if nl.Leader == "" || nl.Leader == from {
			*h = hint{}
			return false, 0
		}
		if from == h.id && nl.Term < h.term {
			*h = hint{} // the hinted node has not reached the term of the hint
		}
		next := hint{nl.Leader, nl.Term}
		hop = next != *h && nl.Term >= h.term
		if hop {
			*h = next
			_, hop = a.svc.relay.Tables.Load().Nodes[next.id]
		}
		return hop, 0
	case apierr.ReasonOverloaded:
		return false, min(info.RetryAfter(), relay.MaxBackoff)
	case apierr.ReasonDraining:
		*h = hint{}
		return false, 0
	}
	if h.id == from {
		*h = hint{}
	}
	if info.Reason == "" && info.Code != codes.PermissionDenied && info.Code != codes.Unauthenticated && !errors.Is(err, errClosing) {
		a.svc.relay.Hints.Failed(from, err)
	}
	return false, 0
}

// watch waits for the end of the stream, ends it when it should not go on, and returns the
// reason.
func (a *appender) watch(s *appendStream, t *route.Table, h *hint, timer *time.Timer) error {
	end := func(cause error) error {
		s.cancel(cause)
		<-s.done
		return cause
	}
	for {
		pause, cause := a.check(s)
		if cause != nil {
			if errors.Is(cause, errAckTimeout) {
				a.svc.metrics.ackTimeouts.Inc()
				a.svc.relay.Logger.Warn("the leader does not acknowledge; the proxy reopens the append stream", "node", s.up.ID(), "principal", a.principal)
			}
			return end(cause)
		}
		timer.Reset(pause)
		select {
		case <-s.done:
			return s.err
		case <-t.Superseded():
			t = a.svc.relay.Tables.Load()
			up := h.leader(t)
			if up != nil && up.ID() != s.up.ID() {
				return end(errMoved)
			}
			a.setPaused(up == nil)
		case <-timer.C:
		case <-a.news:
		case <-a.svc.relay.Closed():
			return end(errClosing)
		}
	}
}

// check ends the records that have expired. It returns why the stream should end, or how long to wait before the next
// check. A batch may be sent between two checks, so that wait never exceeds the shortest of the timeouts.
func (a *appender) check(s *appendStream) (pause time.Duration, cause error) {
	now := a.svc.now()
	due := a.expire(now)
	ack, idle := int64(a.svc.cfg.AckTimeout), int64(a.svc.cfg.IdleTimeout)
	a.mu.Lock()
	defer a.mu.Unlock()
	next := now + min(ack, idle, int64(a.svc.relay.HoldTimeout))
	if due != 0 {
		next = min(next, due)
	}
	busy := max(s.began, a.lastAck)
	switch {
	case len(a.inflight) > 0, a.queue.n > 0 && !s.opened:
		late := busy
		if len(a.inflight) > 0 {
			late = max(late, a.inflight[0].sentAt)
			ack = max(ack, min(ack+int64(a.inflight[0].bytes>>10)*int64(sendPerKiB), int64(a.svc.relay.HoldTimeout/2)))
		} else if a.kind == inParts && !a.svc.hasTopics.Load() {
			ack += int64(enableTime)
		}
		if late += ack; late <= now {
			if a.stalled == 0 {
				a.setStalled(late - ack)
			}
			return 0, errAckTimeout
		}
		next = min(next, late)
	case a.queue.n == 0:
		if busy+idle <= now {
			return 0, errIdle
		}
		next = min(next, busy+idle)
	}
	a.nextDue = next
	return time.Duration(next - now), nil
}

// setPaused stops the sending of new batches, or lets it go on.
func (a *appender) setPaused(paused bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if paused == a.paused {
		return
	}
	a.paused = paused
	if paused {
		if a.stalled == 0 {
			a.setStalled(a.svc.now())
		}
		return
	}
	if len(a.inflight) == 0 {
		a.setStalled(0)
	}
	if a.idle {
		a.idle = false
		wait.Wake(a.work)
	}
}

// stall notes that the leader makes no progress from now on.
func (a *appender) stall() {
	now := a.svc.now()
	a.mu.Lock()
	if a.stalled == 0 {
		a.setStalled(now)
	}
	a.mu.Unlock()
}

// awaitWork waits for a record to send. It returns false if the run goroutine has to end: after IdleTimeout, or when
// the proxy closes.
func (a *appender) awaitWork(timer *time.Timer) bool {
	timer.Reset(a.svc.cfg.IdleTimeout)
	for idle := false; ; {
		if a.svc.relay.IsClosed() {
			a.close()
			return false
		}
		a.mu.Lock()
		if a.queue.n > 0 || len(a.inflight) > 0 {
			a.waiting = false
			a.mu.Unlock()
			return true
		}
		if idle {
			a.running, a.waiting = false, false
			clear(a.clients) // none has a record
			a.sweepAt = idleClients
			a.forgetLights()
			a.mu.Unlock()
			return false
		}
		a.waiting = true
		a.setStalled(0)
		a.mu.Unlock()
		select {
		case <-a.news:
		case <-timer.C:
			idle = true
		case <-a.svc.relay.Closed():
		}
	}
}

// hold waits until table t is superseded or the pause has passed. A negative pause means no time limit. Meanwhile hold
// ends the records that expire, and it returns early if no record is left.
func (a *appender) hold(timer *time.Timer, t *route.Table, pause time.Duration) {
	until := int64(-1)
	if pause >= 0 {
		until = a.svc.now() + int64(pause)
	}
	a.svc.metrics.holds.Inc()
	for {
		now := a.svc.now()
		due := a.expire(now)
		next := now + int64(a.svc.relay.HoldTimeout)
		if due != 0 {
			next = min(next, due)
		}
		if until >= 0 {
			if until <= now {
				return
			}
			next = min(next, until)
		}
		a.mu.Lock()
		empty := a.queue.n == 0 && len(a.inflight) == 0
		a.nextDue = next
		a.mu.Unlock()
		if empty {
			return
		}
		timer.Reset(time.Duration(next - now))
		select {
		case <-t.Superseded():
			return
		case <-timer.C:
		case <-a.news:
		case <-a.svc.relay.Closed():
			return
		}
	}
}
