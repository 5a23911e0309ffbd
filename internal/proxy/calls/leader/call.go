// Package leader sends a call to the leader. It holds the call while there is no leader, and repeats it at the next
// leader. It starts no goroutine while the leader stays the same.
package leader

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/pkg/apierr"
)

// Kind says what follows an attempt whose outcome is unknown.
type Kind int

const (
	// Read calls are repeated. If no leader responds, they end with NOT_READ.
	Read Kind = iota
	// Repeatable calls are repeated. If no leader responds, they end with NOT_SENT or OUTCOME_UNKNOWN.
	Repeatable
	// Once marks calls that are not repeated after an unknown outcome. They end with OUTCOME_UNKNOWN.
	Once
)

// Call is the state of one client's call as it moves from leader to leader. One goroutine uses it.
type Call struct {
	Relay    *relay.Relay
	Kind     Kind
	ServedBy *string // gets the id of the node that was asked last
	// NoHoldTimeout makes the call wait for a leader until its context ends. Otherwise the call waits up to the
	// hold timeout each time that it loses the leader.
	NoHoldTimeout bool
	// AwaitsRate makes the call wait while the leader refuses it for a rate.
	AwaitsRate bool

	outcomeUnknown bool
	corruptSince   time.Time // start of the first attempt that met corrupt data
}

// Attempt asks one leader. Its ctx ends when another node leads, or when the Attempt returns.
type Attempt func(ctx context.Context, conn grpc.ClientConnInterface) error

// ErrAgain is returned by an Attempt to request another attempt. It does not count as a failure of the node.
var ErrAgain = errors.New("ask the leader again")

// IsOutcomeUnknown returns whether an attempt may have made the change.
func (c *Call) IsOutcomeUnknown() bool { return c.outcomeUnknown }

// Invoke returns the leader's response to the client's request of a unary method.
func Invoke[Resp any](ctx context.Context, c Call, method string, req any) (*Resp, error) {
	principal, err := c.Relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	return InvokeAs[Resp](ctx, c, principal, method, req)
}

// pageBytes is the memory of the largest page of a list, encoded and decoded.
const pageBytes = 1 << 20

// InvokeAs is Invoke on behalf of principal.
func InvokeAs[Resp any](ctx context.Context, c Call, principal, method string, req any) (*Resp, error) {
	resp := new(Resp)
	// A page that was too large is requested again, and must not get a second hold timeout.
	bounded, cancel := c.Relay.Bounded(ctx)
	defer cancel()
	defer context.AfterFunc(c.Relay.Ending(), cancel)()
	invoke := func(limit grpc.CallOption) error {
		err := c.Repeat(bounded, principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return conn.Invoke(ctx, method, req, resp, grpc.StaticMethod(), limit)
		})
		return relay.WithPushback(ctx, err)
	}
	var err error
	if c.Kind == Read {
		err = c.Relay.FetchWithin(ctx, pageBytes, false, invoke)
	} else {
		err = invoke(relay.AnySize) // the response to a change is small
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Run is like Repeat, but for a short call. It ends within the hold timeout, or earlier if the proxy stops.
func (c *Call) Run(ctx context.Context, principal string, try Attempt) error {
	ctx, cancel := c.Relay.Bounded(ctx)
	defer cancel()
	defer context.AfterFunc(c.Relay.Ending(), cancel)()
	return relay.WithPushback(ctx, c.Repeat(ctx, principal, try))
}

// Repeat runs the given Attempt until a leader responds or ctx ends. The error is for the client.
func (c *Call) Repeat(ctx context.Context, principal string, try Attempt) error {
	ctx = relay.ForPrincipal(ctx, principal)
	since := time.Now() // start of the wait for a leader
	for round := 1; ctx.Err() == nil; round++ {
		table := c.Relay.Tables.Load()
		if err := table.LeaderRefusal(); err != nil {
			if c.outcomeUnknown {
				break // the refusal would tell the client that nothing has changed
			}
			if unsent, ok := errors.AsType[apierr.NotSent](err); ok && c.Kind == Read {
				return apierr.NotRead(unsent)
			}
			return err
		}
		if table.Leader != nil {
			began := time.Now()
			err := c.ask(ctx, table, try)
			if err == nil {
				return nil
			}
			if c.AwaitsRate && relay.AwaitRate(ctx, err) {
				since = time.Now()
				continue
			}
			if err := c.refusal(table.Leader, err); err != nil {
				if !c.canAwaitRepair(err, began) {
					return err
				}
			}
			if c.Kind != Read && isUnknown(err) {
				c.outcomeUnknown = true
			}
			if c.outcomeUnknown && c.Kind == Once {
				// The attempt may have made the change, and a second one could undo what others have done since.
				break
			}
			if time.Since(began) > relay.MaxBackoff {
				// The call had a leader for a while, as a long poll has. That time must not count as waiting for one.
				since = time.Now()
				round = 1
			}
		}
		if !c.backOff(ctx, table, round, since) {
			break
		}
	}
	return c.noResponseError(ctx)
}

// noResponseError returns the error of a call to which no leader has responded.
func (c *Call) noResponseError(ctx context.Context) error {
	switch {
	// An unknown outcome comes first, since every other error says that nothing has changed.
	case c.outcomeUnknown && c.Relay.Ending().Err() != nil:
		return relay.ErrStoppedInDoubt
	case c.outcomeUnknown:
		return c.Relay.Tables.Load().UnknownOutcome()
	case c.Relay.Ending().Err() != nil:
		return relay.ErrStopping
	case errors.Is(ctx.Err(), context.Canceled):
		return status.FromContextError(ctx.Err()).Err()
	case c.Kind == Read:
		return apierr.NotRead{Why: "no leader responded in time, and this call needs one"}
	}
	return apierr.NotSent{}
}

// ask runs one attempt against the table's leader.
func (c *Call) ask(ctx context.Context, table *route.Table, try Attempt) error {
	*c.ServedBy = table.Leader.ID()
	defer table.Leader.Acquire()()
	ctx, cancel := context.WithCancel(c.Relay.ForCluster(ctx))
	defer cancel()
	// A deposed leader may hang with its connection open, and would keep the call until its deadline.
	defer context.AfterFunc(table.Tenure(), cancel)()
	return try(ctx, table.Leader.Conn())
}

// isUnknown returns whether err leaves open what the leader has done.
func isUnknown(err error) bool {
	info, isAPIError := apierr.From(err)
	if isAPIError {
		return info.Reason == apierr.ReasonOutcomeUnknown
	}
	return info.Code == codes.Unavailable || info.Code == codes.Canceled || info.Code == codes.DeadlineExceeded
}

// refusal returns the leader's err as the client gets it, or nil if the call continues. It also sends control
// a hint if err concerns the node.
func (c *Call) refusal(leader route.Upstream, err error) error {
	info, isAPIError := apierr.From(err)
	switch {
	case errors.Is(err, ErrAgain):
	case info.Reason == apierr.ReasonNotLeader:
		_ = c.Relay.ReportNotLeader(leader.ID(), info) // the routing table supplies the next leader
	case !isAPIError && info.Code == codes.Unavailable:
		c.Relay.Hints.Failed(leader.ID(), err)
	case info.Reason == apierr.ReasonOutcomeUnknown && info.Metadata[apierr.KeyTopic] != "":
		return info.Err() // only some parts are known by their request id, and no retry changes that
	case isUnknown(err), info.Reason == apierr.ReasonDraining, info.Reason == apierr.ReasonBehind, info.Reason == apierr.ReasonNotSent:
	case c.outcomeUnknown && info.Reason == apierr.ReasonOverloaded:
		// OVERLOADED would tell the client that nothing has changed.
	default:
		return info.Err()
	}
	return nil
}

// canAwaitRepair returns whether the call should continue because err reports corrupt data. It takes the start time of
// the failed attempt. Within seconds, a leader with corrupt data repairs it or starts a handover, and no other node can
// respond.
func (c *Call) canAwaitRepair(err error, began time.Time) bool {
	if c.Kind == Once || status.Code(err) != codes.DataLoss {
		return false
	}
	if c.corruptSince.IsZero() {
		c.corruptSince = began
	}
	return time.Since(c.corruptSince) < c.Relay.HoldTimeout/2
}

// backOff waits for a newer table. If the table has a leader, it waits at most for this round's backoff. It returns
// false if the call has waited too long for a leader since the given time.
func (c *Call) backOff(ctx context.Context, table *route.Table, round int, since time.Time) bool {
	var pause, timeout <-chan time.Time
	if table.Leader != nil {
		timer := time.NewTimer(relay.Backoff(round))
		defer timer.Stop()
		pause = timer.C
	}
	if !c.NoHoldTimeout {
		timer := time.NewTimer(c.Relay.HoldTimeout - time.Since(since))
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-pause:
	case <-table.Superseded():
	case <-ctx.Done():
	case <-timeout:
		return false
	}
	return true
}
