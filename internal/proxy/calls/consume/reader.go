package consume

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// minResponseTime is the least time that a node must have had to respond before an expired client deadline counts as a
// failure of that node.
const minResponseTime = 250 * time.Millisecond

// deadlineSkew is how much earlier than the proxy a node may see a deadline expire. The node receives a rounded
// deadline, and has its own clock.
const deadlineSkew = 10 * time.Millisecond

// errNoNode means that no node is left to try for now.
var errNoNode = errors.New("no node to read from")

// reader chooses the nodes for the attempts of one read. It tries the followers by policy and then the leader, and
// starts again when there is a newer table or after a pause.
type reader struct {
	svc        *Service
	topic      topic
	routingKey string
	tried      []string // ids of nodes not to be tried again with table
	table      *route.Table
	// leaderOnly is set when a follower gave a response that a client may get only from the leader.
	leaderOnly bool
	// linearizable is set for a linearizable read. A node that responds to it has reached the position that the leader
	// had, so it may give responses that otherwise only the leader may give.
	linearizable bool
	withTimes    bool // for the response of readOne
	rounds       int
	extraTime    time.Duration  // how long a node may be silent beyond AttemptTimeout
	chosen       route.Upstream // the node for the next attempt only; nil: any
	servedBy     *string        // gets the id of the node that was asked last; may be nil
	// failingSince has the nodes whose last response reported corruption or a failing bucket, and when each began to.
	failingSince map[string]time.Time

	race    *race // nil: the read gets no hedge
	isHedge bool  // this is the second reader of race
	// awaitedPosition is the position for which a node may have kept the read waiting. Such a wait is not the node's fault.
	awaitedPosition record.Position
}

func (svc *Service) reader(t topic, routingKey string) *reader {
	return &reader{svc: svc, topic: t, routingKey: routingKey, table: svc.relay.Tables.Load()}
}

// routingKey returns the key by which the client wants its reads kept together, or an empty
// string.
func routingKey(ctx context.Context) string {
	if v := metadata.ValueFromIncomingContext(ctx, record.MetadataRoutingKey); len(v) > 0 {
		return v[0]
	}
	return ""
}

// hasTried reports whether the read has asked that node already, or its hedge is asking it now.
func (r *reader) hasTried(id string) bool {
	return slices.Contains(r.tried, id) || r.race != nil && !r.isHedge && r.race.isHedgeAt(id)
}

// next picks a node, or returns errNoNode if all have been tried.
func (r *reader) next() (up route.Upstream, isLeader bool, err error) {
	lead := r.table.Leader
	ok := false
	switch {
	case r.chosen != nil:
		up, r.chosen = r.chosen, nil
		ok = true
	case r.leaderOnly:
		up = lead
		ok = lead != nil && !r.hasTried(lead.ID())
	case r.isHedge:
		up = r.pickForHedge()
		ok = up != nil
	default:
		up, ok = r.table.PickReader(r.routingKey, r.hasTried)
	}
	if !ok {
		return nil, false, errNoNode
	}
	return up, lead != nil && up.ID() == lead.ID(), nil
}

// backOff waits for a newer table or a pause. After it all nodes may be tried again.
func (r *reader) backOff(ctx context.Context) error {
	if err := r.table.Refusal(); err != nil {
		return err
	}
	r.rounds++
	pause := relay.Backoff(r.rounds)
	if !r.svc.retries.Spend() {
		pause = relay.MaxBackoff
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	wake := timer.C
	if r.table.Leader == nil && (r.leaderOnly || len(r.table.Followers) == 0) {
		if r.table.Distrust != "" {
			return apierr.NotRead{Why: r.table.Distrust} // waiting would only hide the cause
		}
		wake = nil // this table has no node to try
	}
	select {
	case <-wake:
	case <-r.table.Superseded():
	case <-r.svc.relay.Ending().Done():
		return relay.ErrStopping
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	r.table = r.svc.relay.Tables.Load()
	r.tried = r.tried[:0]
	return nil
}

// reload switches to the newest table. It keeps the list of nodes that were already tried.
func (r *reader) reload() { r.table = r.svc.relay.Tables.Load() }

// hasToLeave returns whether a fetch must leave the given node, because the newest table lacks that node and offers
// another. It also returns true if the table refuses every call. It is called for every message, and is cheap
// while the table stays the same.
func (r *reader) hasToLeave(up route.Upstream) bool {
	t := r.svc.relay.Tables.Load()
	if t == r.table {
		return false
	}
	r.table = t
	if t.Refusal() != nil {
		return true
	}
	isCurrent := func(id string) bool { return id == up.ID() }
	if t.Leader != nil && isCurrent(t.Leader.ID()) {
		return false
	}
	for _, f := range t.Followers {
		if isCurrent(f.ID()) {
			return false
		}
	}
	if r.leaderOnly {
		return t.Leader != nil
	}
	_, another := t.PickReader(r.routingKey, isCurrent)
	return another
}

// tryNodes runs the given function against one node after another. It stops when an attempt succeeds, when an error
// must go to the client, or when ctx ends.
func (r *reader) tryNodes(ctx context.Context, call func(ctx context.Context, up route.Upstream, isLeader bool) error) error {
	var lastErr error
	tries := 0
	for {
		up, isLeader, err := r.next()
		if err != nil && r.isHedge {
			return err // further rounds are left to the first reader
		}
		if err != nil {
			if err := r.backOff(ctx); err != nil {
				return r.finalError(err, lastErr)
			}
			continue
		}
		tries++
		if tries > 1 {
			r.svc.metrics.readRetries.Inc()
		}
		deadline, _ := ctx.Deadline() // there is one: ctx is bounded
		hadEnoughTime := time.Until(deadline) >= minResponseTime
		if r.servedBy != nil {
			*r.servedBy = up.ID()
		}
		err = r.attempt(ctx, up, isLeader, func(ctx context.Context) error { return call(ctx, up, isLeader) })
		if status.Code(err) == codes.DeadlineExceeded && time.Until(deadline) <= deadlineSkew {
			<-ctx.Done() // the node saw the client's deadline pass a little earlier
		}
		// The size limit is the proxy's own, so another node would not help, and this one has not failed.
		if err == nil || relay.IsTooLarge(err) {
			up.Answered()
			r.svc.retries.Earn()
			return err
		}
		if ctx.Err() != nil {
			// A client with very short deadlines must not get healthy followers ejected.
			if hadEnoughTime && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				r.svc.relay.Hints.Failed(up.ID(), err)
			}
			return r.finalError(context.Cause(ctx), lastErr)
		}
		// A node's refusal tells the client more than a later broken connection does.
		if _, isAPIError := apierr.From(err); isAPIError || lastErr == nil {
			lastErr = err
		}
		if info, _ := apierr.From(err); info.Metadata[apierr.KeyLimit] != "" {
			// The principal has exceeded a rate limit. The other nodes would soon refuse it too, and retries use a
			// budget that all principals share.
			up.Answered()
			return relay.Refusal(err)
		}
		if refusal := r.prepareRetry(up, isLeader, err); refusal != nil {
			return refusal
		}
	}
}

// errAttemptTimeout ends an attempt whose node is silent.
var errAttemptTimeout = status.Error(codes.DeadlineExceeded, "the node did not respond in time")

// attempt runs the given call against one node, and cancels it when the node is silent for AttemptTimeout. On a busy
// link the call gets half of the remaining time, so that another node can still respond if the call is stuck.
func (r *reader) attempt(ctx context.Context, up route.Upstream, isLeader bool, call func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(r.svc.relay.ForCluster(ctx))
	defer cancel(nil)
	deadline, _ := ctx.Deadline()
	defer startSilenceTimer(up, r.svc.cfg.AttemptTimeout+r.extraTime, time.Until(deadline)/2, func() { cancel(errAttemptTimeout) }).stop()
	defer up.Acquire()()
	if r.race != nil {
		defer r.race.noteAttempt(r, up, isLeader)()
	}
	err := call(ctx)
	if status.Code(err) == codes.Canceled && errors.Is(context.Cause(ctx), errAttemptTimeout) {
		return errAttemptTimeout
	}
	return err
}

// finalError returns the error of a read to which no node has responded in time. It prefers the table's refusal, then
// a node's last error if that is from apierr. Otherwise the error says what was missing.
func (r *reader) finalError(err, lastErr error) error {
	if errors.Is(err, context.Canceled) {
		return status.FromContextError(err).Err()
	}
	if refusal := r.table.Refusal(); refusal != nil {
		return refusal
	}
	// A proxy's client has no use for the leader's name, and DRAINING would tell it that the
	// proxy stops.
	if info, ok := apierr.From(lastErr); ok && info.Reason != apierr.ReasonNotLeader && info.Reason != apierr.ReasonDraining {
		return info.Err()
	}
	if _, ok := apierr.From(err); ok {
		return err
	}
	switch t := r.table; {
	case t.Leader == nil && len(t.Followers) == 0:
		return apierr.NotRead{Why: "no node can be reached"}
	case t.Leader == nil && r.linearizable:
		return apierr.NotRead{Why: "no leader can be reached, and a linearizable read needs one"}
	case t.Leader == nil && r.leaderOnly:
		return apierr.NotRead{Why: "no leader can be reached, and only a leader knows whether other nodes have every record that this client has seen"}
	}
	return apierr.NotRead{Why: "no node responded in time"}
}
