// Package mirror handles node.v1.Mirror, through which a mirror copies topics from one cluster to another.
package mirror

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/internal/wire/topiclist"
	"github.com/logd-io/logd/pkg/apierr"
)

// denyConsumers refuses a change of consumers, which have one version for the whole link.
func denyConsumers(by call.Caller) error { return by.DenyAdmin("copying cursors and queues", "*") }

// Replica is what the service needs of a replica.Replica.
type Replica interface {
	View() replica.View
	StartTopic(ctx context.Context, name string, first record.Offset) error
	ChangeMirror(ctx context.Context, c entry.MirrorChange) (machine.Verdict, error)
	Copy(ctx context.Context, source string, batches []entry.CopiedBatch) error
	Erase(ctx context.Context, topic string, erase manifest.Erase) (purge uint64, _ error)
	TrimTopic(ctx context.Context, name string, id uint64, before record.Offset) error
	ReadState(read func(*machine.Machine)) (ok bool)
}

// Service serves a mirror on the leader of either cluster.
type Service struct {
	Replica  Replica
	Log      progress.Log
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
	Address  func(id string) string
	Clock    func() time.Time
	Logger   hclog.Logger
	// DeclaredTopic returns the topic block of a name, if the configuration has one. It may be nil.
	DeclaredTopic func(name string) (record.TopicConfig, bool)
	// Protected returns this node's topics.protect.
	Protected func() entry.Patterns

	oversized oversizedRecords
	searches  sync.Map // the id of a copy, and its paused *keySearch
}

// StartTopic sets the next offset of an empty or missing topic.
func (s *Service) StartTopic(ctx context.Context, req *nodev1.StartTopicRequest) (*nodev1.StartTopicResponse, error) {
	by, row, err := call.CallerOf(ctx).PermitPartition(req.GetTopic())
	if err != nil {
		return nil, err
	}
	by.Audit("topic", req.GetTopic(), "offset", req.GetOffset())
	return &nodev1.StartTopicResponse{}, s.Replica.StartTopic(ctx, row, record.Offset(req.GetOffset()))
}

// Copy appends batches from the source cluster to this cluster's copies of their topics. The source has accepted the
// records, so this node's max_record_size does not apply.
func (s *Service) Copy(ctx context.Context, req *nodev1.CopyRequest) (*nodev1.CopyResponse, error) {
	for _, e := range req.GetErasures() {
		if err := s.followErasure(ctx, req.GetSource(), e); err != nil {
			return nil, err
		}
	}
	if len(req.GetErasures()) > 0 && len(req.GetBatches()) == 0 {
		return &nodev1.CopyResponse{}, nil
	}
	by := call.CallerOf(ctx)
	batches := make([]entry.CopiedBatch, len(req.GetBatches()))
	for i, b := range req.GetBatches() {
		if len(b.GetOutcome()) > 0 {
			if err := s.permitOutcome(by, b.GetOutcome()); err != nil {
				return nil, err
			}
			batches[i] = entry.CopiedBatch{Outcome: b.GetOutcome(), SourceIndex: b.GetIndex(), Batch: record.Batch{Timestamp: b.GetTimestamp()}}
			continue
		}
		if i == 0 || b.GetTopic() != batches[i-1].Topic {
			if _, err := by.Permit(b.GetTopic()); err != nil {
				return nil, err
			} else if err := s.checkClean(b, req.GetCleans()[b.GetTopicId()]); err != nil {
				return nil, err
			}
		}
		records, err := storeCopy(b)
		if err != nil {
			return nil, recorderr.Refusal("", err)
		}
		batches[i] = entry.CopiedBatch{Topic: b.GetTopic(), SourceID: b.GetTopicId(), SourceIndex: b.GetIndex(), Batch: record.Batch{
			First: record.Offset(b.GetFirstOffset()), Count: b.GetCount(), Records: records, Timestamp: b.GetTimestamp(),
		}}
		if b.GetTransaction() != nil {
			batches[i].Transaction = new(apiconf.TransactionOf(b.GetTransaction()))
		}
		if len(b.GetDone()) == 0 {
			continue
		}
		if !by.CanAdminister("*") {
			// A done moves a consumer of any topic, and the version of the whole link.
			return nil, denyConsumers(by)
		}
		batches[i].InputID = b.GetInputTopicId()
		batches[i].Done, err = entry.DecodeDone(b.GetDone())
		if err != nil {
			return nil, err
		}
	}
	err := s.Replica.Copy(ctx, req.GetSource(), batches)
	s.oversized.note(by, s.Catalog, batches, err)
	return &nodev1.CopyResponse{}, err
}

// ChangeLink changes the link to another cluster. The caller administers the whole cluster.
func (s *Service) ChangeLink(ctx context.Context, req *nodev1.MirrorChangeRequest) (*nodev1.MirrorChangeResponse, error) {
	c, err := s.decode(req, entry.Follow, entry.Unseal)
	if err != nil {
		return nil, err
	}
	// The command checks this too, but the setting may have come since.
	if c.Op == entry.Clear && slices.ContainsFunc(c.Patterns, s.Protected().Match) {
		return nil, topiclist.ProtectedError(c.Patterns[0], "replacing it")
	}
	resp, err := s.change(ctx, c)
	if err == nil && resp.GetRefusal() == "" {
		s.Logger.Info("the link of a mirror is set", "change", c.String(), "principal", call.CallerOf(ctx).Principal)
	}
	return resp, err
}

// ChangeCopies changes this cluster's copies of mirrored topics. The caller must administer those topics.
func (s *Service) ChangeCopies(ctx context.Context, req *nodev1.MirrorChangeRequest) (*nodev1.MirrorChangeResponse, error) {
	c, err := s.decode(req, entry.Bind, entry.LastMirrorOp)
	if err != nil {
		return nil, err
	}
	by := call.CallerOf(ctx)
	if (len(c.Consumers) > 0 || c.Op >= entry.Sync) && !by.CanAdminister("*") {
		return nil, denyConsumers(by)
	}
	for i := range c.Consumers {
		if _, err := by.Permit(c.Consumers[i].Topic); err != nil {
			return nil, err
		}
	}
	for _, b := range c.Bindings {
		if _, err := by.Permit(b.Name); err != nil {
			return nil, err
		}
	}
	s.auditCopies(by, c)
	return s.change(ctx, c)
}

// decode returns the change in a request. It refuses a change whose op is outside [first, last].
func (s *Service) decode(req *nodev1.MirrorChangeRequest, first, last entry.MirrorOp) (*entry.MirrorChange, error) {
	c, err := entry.DecodeControl(req.GetChange())
	// The methods need different permissions. Without the range, one topic's administrator could change the link.
	isChange := err == nil && c.Mirror != nil
	if !isChange || c.Mirror.Op < first || c.Mirror.Op > last {
		return nil, apierr.Invalid{Field: "change", Why: "this method does not accept that change in this version of logd"}
	}
	return c.Mirror, s.checkCluster(req.GetClusterId())
}

func (s *Service) change(ctx context.Context, c *entry.MirrorChange) (*nodev1.MirrorChangeResponse, error) {
	v, err := s.Replica.ChangeMirror(ctx, *c)
	if err != nil || v == machine.Accepted {
		return &nodev1.MirrorChangeResponse{}, err
	}
	return &nodev1.MirrorChangeResponse{Refusal: v.String()}, nil
}

// checkMirror refuses a mirror whose protocol is too old. Its copies would miss erasures and gaps, and would look complete.
func checkMirror(number uint32) error { return protocol.Check("this mirror", number) }

// checkCluster refuses a request that is meant for another cluster.
func (s *Service) checkCluster(wantID string) error {
	if clusterID := s.Progress.ClusterID(); clusterID != wantID {
		return apierr.Failed{Why: fmt.Sprintf("the node belongs to cluster %q, but the request is for %.40q", clusterID, wantID)}
	}
	return nil
}

// permitMatch checks the caller's permission on a topic that matches one of the caller's patterns.
func permitMatch(by call.Caller, topic string) error {
	_, err := by.PermitSelected(topic, "mirror")
	return err
}
