package consume

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/hedge"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// SpeedHints receives what reads learn about the speed of followers. Its methods never block.
type SpeedHints interface {
	// Overdue reports that a follower has not responded as soon as expected.
	Overdue()
	// Outrun reports that a read was overdue at the follower with that id, and that another follower then served it at
	// once. The first follower may have been waiting for the position needed.
	Outrun(id string, needed record.Position)
}

// hedging is what the hedges of a Service share. Each kind of read has its own delay, since their usual durations differ.
type hedging struct {
	budget                     hedge.Budget
	single, page, linearizable hedge.Delay
}

// readFunc reads through r, from one node after another. It passes limit to its calls. It may run twice at the same time,
// with different readers.
type readFunc[T any] func(ctx context.Context, r *reader, limit grpc.CallOption) (T, error)

// readShort runs a unary read that does not wait for records. If a follower is overdue, a second reader runs the read at
// the other nodes, and the first good response wins. isPage says that the response can have many records.
//
// The second reader carries the same position and follows the same rules as the first. So it never shows a session an
// older log (X28), and takes the end of the log only from the leader (X29).
func readShort[T any](ctx context.Context, r *reader, isPage bool, read readFunc[T]) (got T, err error) {
	svc := r.svc
	size, delay := readBytes, &svc.hedging.single
	if isPage {
		size, delay = 2*readBytes, &svc.hedging.page // the largest record may end a page
	}
	if r.linearizable {
		delay = &svc.hedging.linearizable
	}
	err = svc.relay.FetchWithin(ctx, size, false, func(limit grpc.CallOption) (err error) {
		if svc.cfg.Speed == nil {
			got, err = read(ctx, r, limit)
			return err
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var hedged T
		rc := &race{ctx: ctx, cancel: cancel, first: r, size: size, delay: delay}
		rc.readAgain = func(second *reader, limit grpc.CallOption) (err error) {
			hedged, err = read(ctx, second, limit)
			return err
		}
		r.race = rc
		got, err = read(ctx, r, limit)
		if rc.finish(err) {
			got, err = hedged, rc.hedgeErr
		}
		return err
	})
	return got, err
}

// race is a short read and its hedge, of which there is at most one. The first reader runs on the goroutine of the
// client's call, so a punctual read costs only a timer. The hedge runs on the goroutine of that timer.
type race struct {
	ctx       context.Context //nolint:containedctx // both readers use it
	cancel    context.CancelFunc
	first     *reader // the hedge reads only its fields that never change
	size      int     // the memory of a response
	delay     *hedge.Delay
	readAgain func(second *reader, limit grpc.CallOption) error

	mu         sync.Mutex
	timer      *time.Timer    // nil until the first reader asks a follower; guarded by mu, as is this whole group
	asked      route.Upstream // the follower that the first reader is waiting for; nil: none
	askedIn    *route.Table   // the table that named it
	allowed    time.Duration  // how long it may take
	wasOverdue bool
	hedgeAt    string        // the id of the node that the hedge is waiting for
	hedgeEnded chan struct{} // nil until the hedge begins

	// The hedge sets these before it closes hedgeEnded.
	hedgeErr error
	hasWon   bool
	outrun   string // the id of the first reader's follower, if another follower has responded at once
	servedBy string
}

// noteAttempt notes that r is about to ask a node. Call the returned function when the attempt has ended. The leader gets
// no hedge, since a read goes there only if no follower can serve it.
func (rc *race) noteAttempt(r *reader, up route.Upstream, isLeader bool) (ended func()) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	switch {
	case r != rc.first:
		rc.hedgeAt = up.ID()
	case !isLeader && rc.hedgeEnded == nil:
		deadline, _ := rc.ctx.Deadline()
		rc.asked = up
		rc.askedIn = r.table
		rc.allowed = rc.delay.Within(time.Until(deadline))
		if rc.timer == nil {
			rc.timer = time.AfterFunc(rc.allowed, rc.onOverdue)
		} else {
			rc.timer.Reset(rc.allowed)
		}
	}
	return func() {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		if r != rc.first {
			rc.hedgeAt = ""
		} else if rc.asked != nil {
			rc.asked = nil
			rc.timer.Stop()
		}
	}
}

// isHedgeAt reports whether the hedge is waiting for that node. The first reader then asks another, or a single frozen
// node could hold up both.
func (rc *race) isHedgeAt(id string) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.hedgeAt == id
}

// plannedHedge is a hedge that may begin.
type plannedHedge struct {
	reader   *reader
	slowNode string
	allowed  time.Duration // a response within this time has come at once
	isPaid   bool          // it has cost a token
}

func (rc *race) onOverdue() {
	rc.first.svc.cfg.Speed.Overdue()
	if h, ok := rc.planHedge(); ok {
		defer close(rc.hedgeEnded)
		rc.runHedge(h)
	}
}

// planHedge returns the hedge, if one may begin now. Otherwise it sets the timer again: a token or a node may turn up.
func (rc *race) planHedge() (_ plannedHedge, ok bool) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.asked == nil || rc.hedgeEnded != nil || rc.ctx.Err() != nil {
		return plannedHedge{}, false
	}
	rc.wasOverdue = true
	svc := rc.first.svc
	second := &reader{
		svc: svc, topic: rc.first.topic, linearizable: rc.first.linearizable, withTimes: rc.first.withTimes,
		table: rc.askedIn, tried: []string{rc.asked.ID()}, race: rc, isHedge: true, servedBy: &rc.servedBy,
	}
	// A read whose follower has left the table would be retried anyway, so it needs no token.
	needsToken := !second.hasToLeave(rc.asked)
	second.chosen = second.pickForHedge()
	if second.chosen == nil || needsToken && !svc.hedging.budget.Spend() {
		rc.timer.Reset(max(rc.allowed, hedge.MinDelay))
		return plannedHedge{}, false
	}
	rc.hedgeEnded = make(chan struct{})
	return plannedHedge{reader: second, slowNode: rc.asked.ID(), allowed: rc.allowed, isPaid: needsToken}, true
}

func (rc *race) runHedge(h plannedHedge) {
	svc := rc.first.svc
	svc.metrics.hedges.Inc()
	// A hedge never waits for memory. Without a reservation it can still fetch a small response.
	memory := membudget.From(rc.ctx).Reserve(membudget.Responses)
	defer memory.Release()
	limit := relay.SmallOnly
	if memory.TrySpare(rc.size) {
		limit = relay.AnySize
	}
	goesToLeader := h.reader.chosen == h.reader.table.Leader
	began := time.Now()
	rc.hedgeErr = rc.readAgain(h.reader, limit)
	rc.hasWon = isGoodResponse(rc.hedgeErr)
	if !rc.hasWon {
		return
	}
	// The leader's capacity is needed for writes, so its hedges always count against the budget.
	if time.Since(began) <= h.allowed && !goesToLeader {
		rc.outrun = h.slowNode
		if h.isPaid {
			svc.hedging.budget.Refund()
		}
	}
	rc.cancel()
}

// isGoodResponse reports whether the outcome of a hedge ends the read. Only what the log contains does: a record, or that
// there is none. A refusal for a rate or for memory may be due to the hedge itself, and the first node may still respond.
func isGoodResponse(err error) bool {
	reason := apierr.ReasonOf(err)
	return err == nil || reason == apierr.ReasonOutOfRange || reason == apierr.ReasonTopicNotFound
}

// finish ends the race after the first reader has returned firstErr. It returns whether the client gets the outcome of
// the hedge instead.
func (rc *race) finish(firstErr error) (useHedge bool) {
	rc.cancel()
	rc.mu.Lock()
	hedgeEnded, wasOverdue, askedFollower := rc.hedgeEnded, rc.wasOverdue, rc.timer != nil
	rc.mu.Unlock()
	if hedgeEnded != nil {
		<-hedgeEnded
	}
	r := rc.first
	r.svc.hedging.budget.Earn()
	switch {
	case rc.outrun != "":
		if !r.linearizable { // such a read also waits for the leader
			r.svc.cfg.Speed.Outrun(rc.outrun, r.awaitedPosition)
		}
	case wasOverdue:
		rc.delay.Overdue()
	case askedFollower:
		rc.delay.Punctual()
	}
	if !rc.hasWon || firstErr == nil {
		return false
	}
	r.svc.metrics.hedgesWon.Inc()
	if r.servedBy != nil {
		*r.servedBy = rc.servedBy
	}
	return true
}

// pickForHedge returns an untried node in the usual order: the proxy's zone, the other followers, the leader. It returns
// nil if none is left. It does not ask the policy, because a turn of round robin would send the next read to the slow
// follower again.
func (r *reader) pickForHedge() route.Upstream {
	start := rand.Int32()
	for _, followers := range [][]route.Upstream{r.table.Local, r.table.Followers} {
		for i := range followers {
			if up := followers[(int(start)+i)%len(followers)]; !r.hasTried(up.ID()) {
				return up
			}
		}
	}
	if leader := r.table.Leader; leader != nil && !r.hasTried(leader.ID()) {
		return leader
	}
	return nil
}

// expectResponse reports an overdue follower unless the returned function is called in time. It is for streams and long
// polls, which get no hedge: the report only leads to probes, and these decide whether the follower is slow.
func (svc *Service) expectResponse(wait time.Duration) (responded func()) {
	if svc.cfg.Speed == nil {
		return func() {}
	}
	timer := time.AfterFunc(wait+hedge.MinDelay, svc.cfg.Speed.Overdue)
	return func() { timer.Stop() }
}
