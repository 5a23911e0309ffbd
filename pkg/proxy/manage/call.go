package manage

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/route"
)

// call is the way of one client's call from leader to leader.
type call[Resp any] struct {
	relay  *relay.Relay
	by     *string
	once   bool // an attempt with an unknown outcome is the last
	unsure bool // an attempt may have changed the topic
}

// attempt asks one leader, and returns the client's answer.
type attempt[Resp any] func(ctx context.Context, leader logv1.TopicsClient) (*Resp, error)

// isUnknown returns whether err leaves open what the leader has done.
func isUnknown(err error) bool {
	info, ours := apierr.From(err)
	if ours {
		return info.Reason == apierr.ReasonOutcomeUnknown
	}
	return info.Code == codes.Unavailable || info.Code == codes.Canceled || info.Code == codes.DeadlineExceeded
}

// run is runAs for the principal of the client's call.
func (c *call[Resp]) run(ctx context.Context, try attempt[Resp]) (*Resp, error) {
	principal, err := c.relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	return c.runAs(ctx, principal, try)
}

// runAs repeats try until a leader answers, the time is over, or the proxy ends.
func (c *call[Resp]) runAs(ctx context.Context, principal string, try attempt[Resp]) (*Resp, error) {
	ctx, cancel := c.relay.Bounded(relay.ForPrincipal(ctx, principal))
	defer cancel()
	defer context.AfterFunc(c.relay.Ending(), cancel)()
	for round := 1; ctx.Err() == nil; round++ {
		table := c.relay.Tables.Load()
		if err := relay.OtherCluster(table); err != nil {
			return nil, err
		}
		if table.Leader != nil {
			resp, err := c.ask(ctx, table, try)
			if err == nil {
				return resp, nil
			}
			if err := c.refusal(table.Leader, err); err != nil {
				return nil, relay.WithPushback(ctx, err)
			}
			if c.unsure = c.unsure || isUnknown(err); c.unsure && c.once {
				break
			}
		}
		rest(ctx, table, round)
	}
	switch {
	case c.unsure:
		return nil, apierr.OutcomeUnknown{}
	case c.relay.Ending().Err() != nil:
		return nil, apierr.Draining{}
	case errors.Is(ctx.Err(), context.Canceled):
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return nil, apierr.NotSent{}
}

// ask runs try at the leader of table, and cancels it when another node leads.
func (c *call[Resp]) ask(ctx context.Context, table *route.Table, try attempt[Resp]) (*Resp, error) {
	leader := table.Leader
	*c.by = leader.ID()
	defer leader.Acquire()()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(c.relay.ForCluster(ctx))
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for t := table; t.Leader == nil || t.Leader.ID() == leader.ID(); t = c.relay.Tables.Load() {
			select {
			case <-t.Superseded():
			case <-ctx.Done():
				return
			}
		}
	})
	return try(ctx, logv1.NewTopicsClient(leader.Conn()))
}

// refusal returns the leader's err as the client gets it, or nil if the call goes on. It tells
// control what err says about the node.
func (c *call[Resp]) refusal(leader route.Upstream, err error) error {
	info, ours := apierr.From(err)
	var moved apierr.NotLeader
	switch {
	case errors.As(info.Err(), &moved):
		c.relay.Hints.NotLeader(leader.ID(), moved.Leader, moved.Address, moved.Term)
	case info.Code == codes.Unimplemented:
		return relay.NoTopics(leader.ID())
	case !ours && info.Code == codes.Unavailable:
		c.relay.Hints.Failed(leader.ID(), err)
	case isUnknown(err), info.Reason == apierr.ReasonDraining, info.Reason == apierr.ReasonBehind, info.Reason == apierr.ReasonNotSent:
	case c.unsure && info.Reason == apierr.ReasonOverloaded: // it would tell the client that nothing has changed
	default:
		return info.Err()
	}
	return nil
}

// rest waits for a newer table. If table has a leader, a pause is enough.
func rest(ctx context.Context, table *route.Table, round int) {
	pause := time.NewTimer(relay.Backoff(round))
	defer pause.Stop()
	if table.Leader == nil {
		pause.Stop()
	}
	select {
	case <-pause.C:
	case <-table.Superseded():
	case <-ctx.Done():
	}
}
