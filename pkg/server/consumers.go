package server

import (
	"cmp"
	"context"
	"errors"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// permitConsumer checks the caller's right on the topic of a cursor or a queue (see Server.permit). A node that knows
// another leader refuses the call here, before it has sent headers or written an audit line.
func (s *Server) permitConsumer(ctx context.Context, name record.Consumer, actions ...authz.Action) (caller, error) {
	by, err := s.permit(callerOf(ctx), name.Topic, actions...)
	if err = cmp.Or(err, name.Check()); err != nil {
		return by, err
	}
	if v := s.replica.View(); v.LeaderID != "" && v.LeaderID != s.cfg.NodeID {
		return by, &replica.NotLeaderError{LeaderID: v.LeaderID, Term: v.Term}
	}
	return by, nil
}

// dispatchCaller converts c to a dispatch.Caller, for a call that may create the named cursor or queue.
func (c caller) dispatchCaller(name record.Consumer) dispatch.Caller {
	return dispatch.Caller{Principal: c.principal, Creator: c.creator(record.Part{Topic: name.Topic})}
}

// auditFirstUse writes an audit line if creating the consumer enables topics.
func (s *Server) auditFirstUse(by caller, name record.Consumer) {
	if name.Topic == record.DefaultTopic && !s.topics.IsEnabled() {
		s.audit.consumer(by, name, "enables_topics", true)
	}
}

// consumerState is a cursor or a queue with its current activity and lag.
type consumerState struct {
	*machine.Consumer
	dispatch.Activity
	lag catalog.Lag
}

// stateOf returns c with its current activity and lag. If it returns an error, the lag or the age of the lag is 0.
func (s *Server) stateOf(c *machine.Consumer) (consumerState, error) {
	lag, err := s.topics.Lag(c, s.cfg.Clock())
	return consumerState{c, s.replica.Consumers().Activity(c), lag}, err
}

// changeConsumer commits a change, and returns the consumer unless the change deletes it. details are pairs for
// the audit line.
func (s *Server) changeConsumer(ctx context.Context, name record.Consumer, change dispatch.Change, details ...any) (state consumerState, _ error) {
	by, err := s.permitConsumer(ctx, name)
	if err != nil {
		return state, err
	}
	if change.Offset != nil {
		details = append(details, "offset", uint64(*change.Offset))
	}
	s.audit.consumer(by, name, details...)
	c, err := s.replica.Consumers().Change(ctx, by.dispatchCaller(name), name, change)
	if err == nil && c != nil {
		state, _ = s.stateOf(c) // the change has taken effect, with or without the lag
	}
	return state, err
}

// listConsumers lists one page of either the queues or the cursors that the caller may see, and passes each to the
// callback. It reports whether another page follows.
func (s *Server) listConsumers(ctx context.Context, req *logv1.ListConsumersRequest, queues bool, add func(consumerState)) (more bool, _ error) {
	by, topic, name := callerOf(ctx), req.GetTopic(), req.GetName()
	if err := s.checkListRequest(ctx, by, topic); err != nil {
		return false, err
	}
	after := record.Consumer{Topic: cmp.Or(req.GetAfterTopic(), topic), Name: req.GetAfterName(), Queue: queues}
	remaining := min(cmp.Or(req.GetLimit(), maxListed), maxListed)
	for _, c := range s.topics.Consumers() {
		if err := ctx.Err(); err != nil { // with a large access policy, checking each name may be slow
			return false, err
		}
		if c.Queue != queues || c.Compare(after) <= 0 || topic != "" && c.Topic != topic || name != "" && c.Name != name || !by.canSee(c.Topic) {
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
func (s *Server) checkListRequest(ctx context.Context, by caller, topic string) error {
	if topic == "" {
		return s.confirmLeader(ctx)
	}
	if _, err := s.permit(by, topic); err != nil {
		return err
	}
	if err := s.confirmLeader(ctx); err != nil {
		return err
	}
	_, err := s.topics.Find(topic)
	if errors.Is(err, catalog.ErrNotFound) {
		return apierr.TopicNotFound{Topic: topic}
	}
	return err
}
