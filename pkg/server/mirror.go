package server

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// mirrorServer answers node.v1.Mirror.
type mirrorServer struct {
	nodev1.UnimplementedMirrorServer
	s *Server
}

// StartTopic sets the next offset of an empty or missing topic.
func (m *mirrorServer) StartTopic(ctx context.Context, req *nodev1.StartTopicRequest) (*nodev1.StartTopicResponse, error) {
	by, err := m.s.permit(callerOf(ctx), req.GetTopic())
	if err != nil {
		return nil, err
	}
	m.s.audit.allowed(by, by.grant.Method(), "topic", req.GetTopic(), "offset", req.GetOffset())
	return &nodev1.StartTopicResponse{}, m.s.replica.StartTopic(ctx, req.GetTopic(), record.Offset(req.GetOffset()))
}

// Copy appends batches from the source cluster to this cluster's copies of their topics. The source has accepted the
// records, so this node's max_record_size does not apply.
func (m *mirrorServer) Copy(ctx context.Context, req *nodev1.CopyRequest) (*nodev1.CopyResponse, error) {
	by, batches := callerOf(ctx), make([]entry.CopiedBatch, len(req.GetBatches()))
	for i, b := range req.GetBatches() {
		if i == 0 || b.GetTopic() != batches[i-1].Topic {
			if _, err := m.s.permit(by, b.GetTopic()); err != nil {
				return nil, err
			}
		}
		records, err := record.StoreBatch(b.GetRecords(), b.GetCount(), entry.MaxBatchBytes, b.GetTimestamp())
		if err != nil {
			return nil, recorderr.Refusal("", err)
		}
		batches[i] = entry.CopiedBatch{Topic: b.GetTopic(), SourceID: b.GetTopicId(), Batch: record.Batch{
			First: record.Offset(b.GetFirstOffset()), Count: b.GetCount(), Records: records, Timestamp: b.GetTimestamp(),
		}}
	}
	return &nodev1.CopyResponse{}, m.s.replica.Copy(ctx, req.GetSource(), batches)
}

// ChangeLink changes the link to another cluster. The caller administers the whole cluster.
func (m *mirrorServer) ChangeLink(ctx context.Context, req *nodev1.MirrorChangeRequest) (*nodev1.MirrorChangeResponse, error) {
	c, err := m.decode(req, entry.Follow, entry.Unseal)
	if err != nil {
		return nil, err
	}
	resp, err := m.change(ctx, c)
	if err == nil && resp.GetRefusal() == "" {
		m.s.logger.Info("the link of a mirror is set", "change", c.String(), "principal", callerOf(ctx).principal)
	}
	return resp, err
}

// ChangeCopies changes this cluster's copies of mirrored topics. The caller must administer those topics.
func (m *mirrorServer) ChangeCopies(ctx context.Context, req *nodev1.MirrorChangeRequest) (*nodev1.MirrorChangeResponse, error) {
	c, err := m.decode(req, entry.Bind, entry.SkipGap)
	if err != nil {
		return nil, err
	}
	by := callerOf(ctx)
	if len(c.Consumers) > 0 && !by.canAdminister("*") { // copied consumers have one version for the whole link
		return nil, apierr.PermissionDenied{Why: "copying cursors and queues requires the admin right on *"}
	}
	for i := range c.Consumers {
		if _, err := m.s.permit(by, c.Consumers[i].Topic); err != nil {
			return nil, err
		}
	}
	for _, b := range c.Bindings {
		if _, err := m.s.permit(by, b.Name); err != nil {
			return nil, err
		}
		if c.Op == entry.SkipGap {
			m.s.audit.allowed(by, by.grant.Method(), "topic", b.Name, "skip_to", b.First)
		}
	}
	return m.change(ctx, c)
}

// decode returns the change in a request. It refuses a change whose op is outside [first, last].
func (m *mirrorServer) decode(req *nodev1.MirrorChangeRequest, first, last entry.MirrorOp) (*entry.MirrorChange, error) {
	c, err := entry.DecodeControl(req.GetChange())
	if err != nil || c.Mirror == nil || c.Mirror.Op < first || c.Mirror.Op > last {
		return nil, apierr.Invalid{Field: "change", Why: "this method does not accept that change in this version of logd"}
	}
	return c.Mirror, m.checkCluster(req.GetClusterId())
}

func (m *mirrorServer) change(ctx context.Context, c *entry.MirrorChange) (*nodev1.MirrorChangeResponse, error) {
	v, err := m.s.replica.ChangeMirror(ctx, *c)
	if err != nil || v == machine.Accepted {
		return &nodev1.MirrorChangeResponse{}, err
	}
	return &nodev1.MirrorChangeResponse{Refusal: v.String()}, nil
}

// checkCluster refuses a request that is meant for another cluster.
func (m *mirrorServer) checkCluster(wantID string) error {
	if clusterID := m.s.view().ClusterID; clusterID != wantID {
		return apierr.Failed{Why: fmt.Sprintf("the node belongs to cluster %q, but the request is for %.40q", clusterID, wantID)}
	}
	return nil
}

// permitMatch checks the caller's right on a topic that matches one of the caller's patterns.
func (m *mirrorServer) permitMatch(by caller, topic string) error {
	_, err := m.s.permitSelected(by, topic, "mirror")
	return err
}
