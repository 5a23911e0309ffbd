// Package manage lists, creates, sets and deletes topics for a proxy's clients, and describes Kafka's groups. Only the leader
// handles these calls, so the package holds them while there is none, and retries them at the next.
//
// After an attempt with an unknown outcome, some changes are retried. A creation succeeds if it then finds the topic
// empty and with the requested settings. A deletion by id succeeds if that id is gone. A trim or erasure by id is idempotent. Any other change ends with
// OUTCOME_UNKNOWN, since the name may belong to a new topic by then. A change that reaches no leader in time ends with
// NOT_SENT.
//
// The leader checks permissions.
package manage

import (
	"context"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Service handles the calls. Each method sets *servedBy to the id of the node that was asked last.
type Service struct{ relay *relay.Relay }

// New returns a Service. It has no goroutine between calls.
func New(r *relay.Relay) *Service { return &Service{relay: r} }

func (svc *Service) call(kind leader.Kind, servedBy *string) leader.Call {
	return leader.Call{Relay: svc.relay, Kind: kind, ServedBy: servedBy}
}

// ListTopics returns the leader's list.
func (svc *Service) ListTopics(ctx context.Context, req *logv1.ListTopicsRequest, servedBy *string) (*logv1.ListTopicsResponse, error) {
	return leader.Invoke[logv1.ListTopicsResponse](ctx, svc.call(leader.Read, servedBy), logv1.Topics_ListTopics_FullMethodName, req)
}

// ListAs returns the leader's list for principal.
func (svc *Service) ListAs(ctx context.Context, principal string, req *logv1.ListTopicsRequest, servedBy *string) (*logv1.ListTopicsResponse, error) {
	return leader.InvokeAs[logv1.ListTopicsResponse](ctx, svc.call(leader.Read, servedBy), principal, logv1.Topics_ListTopics_FullMethodName, req)
}

// CreateTopic returns the new topic.
func (svc *Service) CreateTopic(ctx context.Context, req *logv1.CreateTopicRequest, servedBy *string) (*logv1.Topic, error) {
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	var topic *logv1.Topic
	c := svc.call(leader.Repeatable, servedBy)
	err = c.Run(ctx, principal, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		topic, err = create(ctx, logv1.NewTopicsClient(conn), req, c.IsOutcomeUnknown())
		return err
	})
	return topic, err
}

// SetTopic returns the changed topic, or a preview.
func (svc *Service) SetTopic(ctx context.Context, req *logv1.SetTopicRequest, servedBy *string) (*logv1.Topic, error) {
	c := svc.call(leader.Once, servedBy)
	if req.GetPreview() != nil { // it changes nothing
		c.Kind = leader.Repeatable
	}
	return leader.Invoke[logv1.Topic](ctx, c, logv1.Topics_SetTopic_FullMethodName, req)
}

// TrimTopic returns the trimmed topic.
func (svc *Service) TrimTopic(ctx context.Context, req *logv1.TrimTopicRequest, servedBy *string) (*logv1.Topic, error) {
	c := svc.call(leader.Once, servedBy)
	// By name alone, a retry could trim a new topic that has taken the name.
	if req.GetTopicId() != 0 {
		c.Kind = leader.Repeatable
	}
	return leader.Invoke[logv1.Topic](ctx, c, logv1.Topics_TrimTopic_FullMethodName, req)
}

// Erase returns what the leader has erased.
func (svc *Service) Erase(ctx context.Context, req *logv1.EraseRequest, servedBy *string) (*logv1.EraseResponse, error) {
	c := svc.call(leader.Once, servedBy)
	// By name alone, a retry could erase the same offsets, or all records, of a new topic.
	if req.GetTopicId() != 0 || len(req.GetRanges()) == 0 && !req.GetAll() {
		c.Kind = leader.Repeatable
	}
	if !offsets.SelectsRecords(req) {
		return leader.Invoke[logv1.EraseResponse](ctx, c, logv1.Topics_Erase_FullMethodName, req)
	}
	resp := new(logv1.EraseResponse)
	return resp, svc.search(ctx, c, logv1.Topics_Erase_FullMethodName, req, resp)
}

// GetErasure returns the progress of an erasure, or a preview.
func (svc *Service) GetErasure(ctx context.Context, req *logv1.GetErasureRequest, servedBy *string) (*logv1.GetErasureResponse, error) {
	c := svc.call(leader.Read, servedBy)
	if req.GetPreview() == nil {
		return leader.Invoke[logv1.GetErasureResponse](ctx, c, logv1.Topics_GetErasure_FullMethodName, req)
	}
	resp := new(logv1.GetErasureResponse)
	return resp, svc.search(ctx, c, logv1.Topics_GetErasure_FullMethodName, req, resp)
}

// search makes a call that may scan a topic. So the hold timeout limits only its waits for a leader.
func (svc *Service) search(ctx context.Context, c leader.Call, method string, req, resp any) error {
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(svc.relay.Ending(), cancel)()
	return relay.WithPushback(ctx, c.Repeat(ctx, principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return conn.Invoke(ctx, method, req, resp, grpc.StaticMethod(), relay.AnySize)
	}))
}

// DeleteTopic returns the leader's response to a deletion.
func (svc *Service) DeleteTopic(ctx context.Context, req *logv1.DeleteTopicRequest, servedBy *string) (*logv1.DeleteTopicResponse, error) {
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	c := svc.call(leader.Once, servedBy)
	// By name alone, a retry could delete a new topic that has taken the name.
	if req.GetTopicId() != 0 {
		c.Kind = leader.Repeatable
	}
	resp := new(logv1.DeleteTopicResponse)
	err = c.Run(ctx, principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		err := conn.Invoke(ctx, logv1.Topics_DeleteTopic_FullMethodName, req, resp, grpc.StaticMethod())
		if c.IsOutcomeUnknown() && apierr.ReasonOf(err) == apierr.ReasonTopicNotFound {
			// The attempt without a response may have deleted it, and the topic with this id is gone either way.
			return nil
		}
		return err
	})
	return resp, err
}

// create is one attempt of CreateTopic. outcomeUnknown says that an earlier attempt may have created the topic.
func create(ctx context.Context, node logv1.TopicsClient, req *logv1.CreateTopicRequest, outcomeUnknown bool) (*logv1.Topic, error) {
	created, refusal := node.CreateTopic(ctx, req)
	if !outcomeUnknown || apierr.ReasonOf(refusal) != apierr.ReasonTopicExists {
		return created, refusal
	}
	found, err := topiclist.Find(ctx, node, req.GetTopic())
	// A topic with records or other settings may be someone else's, and success would hide that from the client.
	isOurs := found != nil && found.GetNext() == 0 && apiconf.FromTopic(found) == apiconf.FromTopic(req)
	if err == nil && !isOurs {
		return nil, refusal
	}
	return found, err
}
