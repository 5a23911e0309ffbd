// Package manage lists, creates, sets and deletes topics for a proxy's clients. Only the leader
// answers these calls, so the package holds them while there is none, and repeats them at the next.
//
// After an attempt with an unknown outcome, only a creation is repeated. It succeeds if it then finds
// the topic empty and set as asked. Another change ends with OUTCOME_UNKNOWN, since the name may mean
// a new topic by then. A change that reaches no leader in time ends with NOT_SENT.
//
// The leader decides who may do what. It lets no client of a proxy administer.
package manage

import (
	"context"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
)

// Service answers the calls. Each method sets *by to the id of the node that was asked last.
type Service struct{ relay *relay.Relay }

// New returns a Service. It has no goroutine between calls.
func New(r *relay.Relay) *Service { return &Service{relay: r} }

// ListTopics returns the leader's list.
func (svc *Service) ListTopics(ctx context.Context, req *logv1.ListTopicsRequest, by *string) (*logv1.ListTopicsResponse, error) {
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	return svc.ListAs(ctx, principal, req, by)
}

// ListAs returns the leader's list for principal.
func (svc *Service) ListAs(ctx context.Context, principal string, req *logv1.ListTopicsRequest, by *string) (*logv1.ListTopicsResponse, error) {
	c := &call[logv1.ListTopicsResponse]{relay: svc.relay, by: by}
	resp, err := c.runAs(ctx, principal, func(ctx context.Context, leader logv1.TopicsClient) (*logv1.ListTopicsResponse, error) {
		return leader.ListTopics(ctx, req)
	})
	if apierr.ReasonOf(err) == apierr.ReasonNotSent || apierr.ReasonOf(err) == apierr.ReasonOutcomeUnknown {
		return nil, apierr.NotRead{Why: "no leader answered in time, and only a leader knows the topics"}
	}
	return resp, err
}

// CreateTopic returns the new topic.
func (svc *Service) CreateTopic(ctx context.Context, req *logv1.CreateTopicRequest, by *string) (*logv1.Topic, error) {
	c := &call[logv1.Topic]{relay: svc.relay, by: by}
	return c.run(ctx, func(ctx context.Context, leader logv1.TopicsClient) (*logv1.Topic, error) {
		created, refusal := leader.CreateTopic(ctx, req)
		if !c.unsure || apierr.ReasonOf(refusal) != apierr.ReasonTopicExists {
			return created, refusal
		}
		found, err := find(ctx, leader, req.GetTopic())
		if err == nil && (found == nil || found.GetNext() != 0 || found.GetRetainSeconds() != req.GetRetainSeconds()) {
			return nil, refusal
		}
		return found, err
	})
}

// SetTopic returns the changed topic.
func (svc *Service) SetTopic(ctx context.Context, req *logv1.SetTopicRequest, by *string) (*logv1.Topic, error) {
	c := &call[logv1.Topic]{relay: svc.relay, by: by, once: true}
	return c.run(ctx, func(ctx context.Context, leader logv1.TopicsClient) (*logv1.Topic, error) {
		return leader.SetTopic(ctx, req)
	})
}

// DeleteTopic returns the leader's answer to a deletion.
func (svc *Service) DeleteTopic(ctx context.Context, req *logv1.DeleteTopicRequest, by *string) (*logv1.DeleteTopicResponse, error) {
	c := &call[logv1.DeleteTopicResponse]{relay: svc.relay, by: by, once: true}
	return c.run(ctx, func(ctx context.Context, leader logv1.TopicsClient) (*logv1.DeleteTopicResponse, error) {
		return leader.DeleteTopic(ctx, req)
	})
}

// find returns the topic of that name, or nil if the leader does not list it.
func find(ctx context.Context, leader logv1.TopicsClient, name string) (*logv1.Topic, error) {
	list, err := leader.ListTopics(ctx, &logv1.ListTopicsRequest{Prefix: name, Limit: 1})
	if topics := list.GetTopics(); len(topics) > 0 && topics[0].GetName() == name {
		return topics[0], nil
	}
	return nil, err
}
