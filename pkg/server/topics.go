package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/rpc/apiconf"
	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

const (
	// maxListed is the most topics in one answer of ListTopics.
	maxListed = 1000
	// A call that meets a damaged index retries every repairPause, for up to repairTimeout. The node repairs
	// a file of the index within seconds, and a proxy waits ten by default.
	repairPause   = 100 * time.Millisecond
	repairTimeout = 8 * time.Second
)

// topicsServer answers the methods of log.v1.Topics that carry no records. It is a type of its own
// because log.v1.Log has methods with the same names.
type topicsServer struct {
	logv1.UnimplementedTopicsServer
	s *Server
}

// ListTopics returns, on the leader, a page of the topics on which the caller has any right.
func (t *topicsServer) ListTopics(ctx context.Context, req *logv1.ListTopicsRequest) (*logv1.ListTopicsResponse, error) {
	s, by := t.s, callerOf(ctx)
	if err := s.confirmLeader(ctx); err != nil {
		return nil, err
	}
	all, err := s.topics.List()
	if err != nil {
		return nil, err
	}
	limit := int(min(cmp.Or(req.GetLimit(), maxListed), maxListed))
	resp := &logv1.ListTopicsResponse{}
	for _, topic := range all {
		if err := ctx.Err(); err != nil { // with a large access policy, checking each name may be slow
			return nil, err
		}
		if topic.Name <= req.GetAfter() || !strings.HasPrefix(topic.Name, req.GetPrefix()) || !by.canSee(topic.Name) {
			continue
		}
		if resp.More = len(resp.Topics) == limit; resp.More {
			break
		}
		described, err := s.describeRepaired(ctx, topic)
		if err != nil {
			return nil, err
		}
		resp.Topics = append(resp.Topics, described)
	}
	return resp, nil
}

// CreateTopic creates an empty topic.
func (t *topicsServer) CreateTopic(ctx context.Context, req *logv1.CreateTopicRequest) (*logv1.Topic, error) {
	s, name := t.s, req.GetTopic()
	by, err := s.permit(callerOf(ctx), name)
	if err != nil {
		return nil, err
	}
	config, err := apiconf.FromRequest(req)
	switch {
	case err != nil:
		return nil, err
	case config.NonZero() != 0 && !by.canAdminister(name):
		return nil, s.deny(by, by.grant.Method(), fmt.Errorf("retain_seconds: only an administrator of topic %q may set it, on a node", name))
	}
	if by.canAdminister(name) || !s.topics.IsEnabled() { // auditing every client would crowd out operators' lines
		s.audit.allowed(by, by.grant.Method(), config.LogPairs("topic", name)...)
	}
	if err := s.replica.CreateTopic(ctx, name, config, by.creator(record.Part{Topic: name})); err != nil {
		return nil, err
	}
	return s.describeChanged(ctx, name)
}

// SetTopic changes a topic's configuration.
func (t *topicsServer) SetTopic(ctx context.Context, req *logv1.SetTopicRequest) (*logv1.Topic, error) {
	s, name := t.s, req.GetTopic()
	by, err := s.permit(callerOf(ctx), name)
	if err != nil {
		return nil, err
	}
	config, err := apiconf.FromRequest(req)
	fields := apiconf.TopicFields(req)
	switch declared, _ := s.cfg.DeclaredTopic(name); {
	case err != nil:
	case fields == 0:
		err = s.confirmLeader(ctx)
	case fields&declared.NonZero()&declared.Diff(config) != 0:
		err = declaredTopicError(name, "change retain_age in it")
	default:
		s.audit.allowed(by, by.grant.Method(), config.LogPairs("topic", name)...)
		err = s.replica.UpdateTopic(ctx, name, config, fields)
	}
	if err != nil {
		return nil, err
	}
	return s.describeChanged(ctx, name)
}

// DeleteTopic deletes a topic. The answer names the topic that holds most disk space, if the caller may
// see that one.
func (t *topicsServer) DeleteTopic(ctx context.Context, req *logv1.DeleteTopicRequest) (*logv1.DeleteTopicResponse, error) {
	s, name := t.s, req.GetTopic()
	by, err := s.permit(callerOf(ctx), name)
	if err != nil {
		return nil, err
	}
	if _, ok := s.cfg.DeclaredTopic(name); ok {
		return nil, declaredTopicError(name, "remove it")
	}
	s.audit.allowed(by, by.grant.Method(), "topic", name)
	if err := s.replica.DeleteTopic(ctx, name, req.GetTopicId()); err != nil {
		return nil, err
	}
	resp := &logv1.DeleteTopicResponse{}
	if holder, ok := s.topics.Holder(); ok && by.canSee(holder.Name) {
		resp.HoldsMost, _ = s.describeTopic(holder) // the topic is deleted, with or without this hint
	}
	return resp, nil
}

// declaredTopicError returns the refusal for a change to a topic that the configuration declares. The leader would undo
// such a change at once.
func declaredTopicError(name, advice string) error {
	return apierr.Precondition{Why: fmt.Sprintf("the configuration has a block topic %q, which would undo this: %s on every node, and reload", name, advice)}
}

// describeChanged returns a topic that this node has just created or set, unless it was deleted meanwhile.
// Other errors become an unknown outcome, so that the caller does not take the change as refused.
func (s *Server) describeChanged(ctx context.Context, name string) (described *logv1.Topic, _ error) {
	t, err := s.topics.Find(name)
	if err == nil {
		described, err = s.describeRepaired(ctx, t)
	}
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		return nil, apierr.TopicNotFound{Topic: name}
	case err != nil:
		return nil, outcomeError(err)
	}
	return described, nil
}

// describeRepaired is describeTopic that waits for the repair of a damaged index. Only the leader
// describes topics, so the caller cannot turn to another node, as a reader does.
func (s *Server) describeRepaired(ctx context.Context, t catalog.Topic) (*logv1.Topic, error) {
	for deadline := time.Now().Add(repairTimeout); ; {
		described, err := s.describeTopic(t)
		if !errors.As(err, new(*commitlog.CorruptError)) || time.Now().After(deadline) {
			return described, err
		}
		if wait.Sleep(ctx, repairPause) != nil {
			return nil, err
		}
	}
}

func (s *Server) describeTopic(t catalog.Topic) (*logv1.Topic, error) {
	e, err := s.topics.Extent(t)
	if err != nil {
		return nil, err
	}
	return apiconf.Topic(t.Config, &logv1.Topic{
		Name: t.Name, Id: t.ID, Lowest: uint64(e.Lowest), Next: uint64(t.Next), Bytes: e.Bytes, HeldBytes: e.Held, LastWrite: t.LastWrite,
	}), nil
}
