package server

import (
	"context"
	"errors"
	"fmt"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// EnableTopics switches the cluster to topics for good. The caller must have the right to write the named
// topics.
func (s *Server) EnableTopics(ctx context.Context, req *nodev1.EnableTopicsRequest) (*nodev1.EnableTopicsResponse, error) {
	if n := len(req.GetTopics()); n == 0 || n > record.MaxParts {
		return nil, apierr.Invalid{Field: "topics", Why: fmt.Sprintf("%d names, not 1 to %d", n, record.MaxParts)}
	}
	by := callerOf(ctx)
	parts := make([]record.Part, len(req.GetTopics()))
	for i, topic := range req.GetTopics() {
		if _, err := s.permit(by, topic); err != nil {
			return nil, err
		}
		parts[i].Topic = topic
	}
	return &nodev1.EnableTopicsResponse{}, s.enableTopicsFor(ctx, by, parts...)
}

// enableTopicsFor enables topics if the request has parts. The caller's rights on their topics are already checked.
// Enabling cannot be undone, so enableTopicsFor first refuses a request that can never succeed. It does not check the
// expected offsets of conditional writes.
func (s *Server) enableTopicsFor(ctx context.Context, by caller, parts ...record.Part) error {
	if len(parts) == 0 || s.topics.IsEnabled() {
		return nil
	}
	if err := s.confirmLeader(ctx); err != nil || s.topics.IsEnabled() {
		return err
	}
	if err := s.checkCanEnable(by, parts); err != nil {
		return err
	}
	if err := s.replica.EnableTopics(ctx); err != nil {
		return err
	}
	s.audit.allowed(by, by.grant.Method(), "topic", parts[0].Topic, "enables_topics", true)
	return nil
}

// checkCanEnable returns the refusal that the state machine would give for a group if topics were enabled now.
func (s *Server) checkCanEnable(by caller, group []record.Part) error {
	if done := group[0].Done; done != nil { // a cluster without topics has issued no done tokens
		return &dispatch.RefusedError{Consumer: done.Consumer, Verdict: machine.Moved}
	}
	for _, p := range group {
		if p.Topic != record.DefaultTopic && s.replica.TopicLimits().NoCreate && !by.canAdminister(p.Topic) {
			return &replica.TopicError{Topic: p.Topic, Verdict: machine.NotCreated}
		}
	}
	return nil
}

// confirmLeader returns nil once a majority has confirmed that this node leads. The catalog then reflects everything
// that the cluster acknowledged before the call.
func (s *Server) confirmLeader(ctx context.Context) error {
	_, err := s.progress.confirm(ctx)
	if errors.As(err, new(apierr.Behind)) {
		return apierr.NotLeader{Term: s.replica.View().Term}
	}
	return err
}
