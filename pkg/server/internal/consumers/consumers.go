// Package consumers handles the RPCs of cursors and queues. Only the leader serves them, through package dispatch.
package consumers

import (
	"cmp"
	"context"
	"errors"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/progress"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface {
	View() replica.View
	Consumers() *dispatch.Dispatcher
}

// Service serves cursors and queues.
type Service struct {
	NodeID   string
	Replica  Replica
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
	Errors   call.Errors
	Clock    func() time.Time
	// Retention returns the cluster's limits, or nil.
	Retention func() *nodev1.Retention
	// SendCursor streams the records from a cursor's offset on.
	SendCursor func(context.Context, *call.Sender, *dispatch.Hold, *logv1.TopicConsumeRequest) error
	// A connection closes AgeGrace after it has reached ConnectionAge, so a long poll must end before that.
	ConnectionAge, AgeGrace time.Duration
}

// permitConsumer checks the caller's permission on the topic of a cursor or a queue (see call.Caller.Permit). A node that knows
// another leader refuses the call here, before it has sent headers or written an audit line.
func (s *Service) permitConsumer(ctx context.Context, name record.Consumer, actions ...authz.Action) (call.Caller, error) {
	by, err := call.CallerOf(ctx).Permit(name.Topic, actions...)
	if err := cmp.Or(err, name.Check()); err != nil {
		return by, err
	}
	if v := s.Replica.View(); v.LeaderID != "" && v.LeaderID != s.NodeID {
		return by, &replica.NotLeaderError{LeaderID: v.LeaderID, Term: v.Term}
	}
	return by, nil
}

// dispatchCaller converts c to a dispatch.Caller, for a call that may create the named cursor or queue.
func dispatchCaller(c call.Caller, name record.Consumer) dispatch.Caller {
	return dispatch.Caller{Principal: c.Principal, Creator: c.Creator(record.Part{Topic: name.Topic})}
}

// consumerState is a cursor or a queue with its current activity and lag.
type consumerState struct {
	*machine.Consumer
	dispatch.Activity
	lag catalog.Lag
}

// stateOf returns c with its current activity and lag. If it returns an error, the lag or the age of the lag is 0.
func (s *Service) stateOf(c *machine.Consumer) (consumerState, error) {
	lag, err := s.Catalog.Lag(c, s.Clock())
	return consumerState{c, s.Replica.Consumers().Activity(c), lag}, err
}

// changeConsumer commits a change, and returns the consumer unless the change deletes it. details are pairs for
// the audit line.
func (s *Service) changeConsumer(ctx context.Context, name record.Consumer, change dispatch.Change, details ...any) (state consumerState, _ error) {
	by, err := s.permitConsumer(ctx, name)
	if err != nil {
		return state, err
	}
	if change.Offset != nil {
		details = append(details, "offset", uint64(*change.Offset))
	}
	by.AuditConsumer(name, details...)
	c, err := s.Replica.Consumers().Change(ctx, dispatchCaller(by, name), name, change)
	if err == nil && c != nil {
		state, _ = s.stateOf(c) // the change has taken effect, with or without the lag
	}
	return state, err
}

// listConsumers lists one page of either the queues or the cursors that the caller may see, and passes each to the
// callback. It reports whether another page follows.
func (s *Service) listConsumers(ctx context.Context, req *logv1.ListConsumersRequest, queues bool, add func(consumerState)) (more bool, _ error) {
	by := call.CallerOf(ctx)
	topic := req.GetTopic()
	name := req.GetName()
	if err := s.checkListRequest(ctx, by, topic); err != nil {
		return false, err
	}
	from := record.Consumer{Topic: cmp.Or(req.GetAfterTopic(), topic), Name: req.GetAfterName() + "\x00", Queue: queues}
	if first := (record.Consumer{Topic: topic, Name: name, Queue: queues}); first.Compare(from) > 0 {
		from = first
	}
	remaining := min(cmp.Or(req.GetLimit(), call.MaxListed), call.MaxListed)
	search := record.SearchNames(req.GetContains())
	canSee := by.Grant.Visible()
	for c := range s.Catalog.ConsumersFrom(from) {
		if err := ctx.Err(); err != nil { // with a large access policy, checking each name may be slow
			return false, err
		}
		hasOtherName := name != "" && c.Name != name
		if topic != "" && (c.Topic != topic || hasOtherName) {
			break // the list is sorted, so no later consumer matches
		}
		if hasOtherName || !search.Matches(c.Topic, c.Name) || !canSee(c.Topic) {
			continue
		}
		if remaining == 0 {
			return true, nil
		}
		switch state, err := s.stateOf(c); {
		case err == nil, state.lag.Records > 0: // retention may just have removed the record that gives the age
			add(state)
			remaining--
		case !errors.Is(err, catalog.ErrNotFound):
			return false, err
		}
	}
	return false, nil
}

// checkListRequest returns nil if this node leads and, unless topic is empty, the caller may see that topic and it
// exists.
func (s *Service) checkListRequest(ctx context.Context, by call.Caller, topic string) error {
	if topic == "" {
		return s.Progress.ConfirmLeader(ctx)
	}
	// Check the permission before the lookup, so that the error does not reveal whether the topic exists.
	if _, err := by.Permit(topic); err != nil {
		return err
	}
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return err
	}
	_, err := s.Catalog.Find(topic)
	if errors.Is(err, catalog.ErrNotFound) {
		return apierr.TopicNotFound{Topic: topic}
	}
	return err
}

// responseOverhead is the usual size of the fields around a record in a response, without the names in its token.
const responseOverhead = 64

// A wait ends early, so that its empty response arrives in time. The margin is a tenth of the time that the
// call has left, within these bounds.
const (
	minResponseMargin = 20 * time.Millisecond
	maxResponseMargin = time.Second
)

// pollResult is the response of a call that reads from a cursor or a queue.
type pollResult struct {
	response []byte
	read     int // bytes of its records
	position record.Position
}

// longPoll runs the callback as a unary read that may wait for waitMs, under the caller's read rate limit. The
// callback's context ends when the server stops or the caller loses its permission.
func (s *Service) longPoll(ctx context.Context, by call.Caller, waitMs uint32, read func(context.Context, time.Duration) (pollResult, error)) (*call.Frame, error) {
	if err := by.Rates.CheckRead(by.Principal); err != nil {
		return nil, err
	}
	wait := call.Millis(waitMs)
	if wait > 0 && wait <= dispatch.MaxWait { // the callback refuses a longer wait
		wait = min(wait, s.longestWait(ctx, by))
		watched, cancel := context.WithCancelCause(ctx)
		defer cancel(call.ErrEnded)
		s.Streams.Watch(watched, by, cancel)
		ctx = watched
	}
	p, err := read(ctx, wait)
	if err == nil {
		// A record can arrive between a revocation and the moment at which Watch cancels the call.
		err = by.Recheck()
	}
	if err != nil {
		return nil, err
	}
	by.Rates.ChargeRead(by.Principal, p.read)
	s.Progress.SetTrailer(ctx, p.position)
	return call.Response(p.response), nil
}

// longestWait returns how long a call can wait and still respond before its deadline, and before gRPC closes the
// connection for exceeding ConnectionAge. gRPC closes it after a grace period (AgeGrace). That period begins after
// nine tenths of ConnectionAge at the earliest, and cannot have begun while the connection still delivers new calls.
func (s *Service) longestWait(ctx context.Context, by call.Caller) time.Duration {
	left := max(0, s.ConnectionAge/10*9-time.Since(by.Connected)) + s.AgeGrace
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	return max(0, left-min(max(left/10, minResponseMargin), maxResponseMargin))
}
