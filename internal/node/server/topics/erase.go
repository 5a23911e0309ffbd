package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// maxAuditedRanges is how many ranges a line of the audit log lists.
const maxAuditedRanges = 20

// Eraser is the part of Replica that erases records.
type Eraser interface {
	Erase(ctx context.Context, topic string, erase manifest.Erase) (purge uint64, _ error)
	SubmitTombstone(ctx context.Context, topic string, id uint64, key []byte) (*replica.PendingBatch, error)
	Unpurged(ctx context.Context, purge uint64) (map[string]string, error)
}

// Erase replaces records by placeholders, and starts a purge.
func (s *Service) Erase(ctx context.Context, req *logv1.EraseRequest) (_ *logv1.EraseResponse, err error) {
	if len(req.GetDeleteKey()) > 0 {
		return s.deleteKey(ctx, req)
	}
	name := req.GetTopic()
	by := call.CallerOf(ctx)
	if name == "" && req.GetTopicId() != 0 && len(req.GetRanges()) == 0 { // an id alone compacts its topic
		name, err = s.nameOf(ctx, by, req.GetTopicId())
		if err != nil {
			return nil, err
		}
	}
	var row string
	if name != "" || len(req.GetRanges()) > 0 {
		by, row, err = s.permitAtLeader(ctx, name)
		if err != nil {
			return nil, err
		}
	}
	erase := manifest.Erase{Topic: req.GetTopicId()}
	if searched := req.GetSearchedTopic(); searched != "" && name == "" {
		if _, err := by.Permit(searched); err != nil {
			return nil, err
		}
		erase.Searched = searched
	}
	var audited []string
	for i, r := range req.GetRanges() {
		erase.Ranges = append(erase.Ranges, manifest.Range{From: record.Offset(r.GetFirst()), To: record.Offset(r.GetNext())})
		if i < maxAuditedRanges {
			audited = append(audited, fmt.Sprintf("[%d, %d)", r.GetFirst(), r.GetNext()))
		}
	}
	by.Audit("topic", name, "ranges", len(erase.Ranges), "offsets", strings.Join(audited, " "))
	purge, err := s.Replica.Erase(ctx, row, erase)
	if errors.Is(err, replica.ErrTooManyErasures) {
		return nil, apierr.Overloaded{RetryAfter: time.Second, Why: err.Error(), Limit: "erasures"}
	}
	if err != nil {
		return nil, err
	}
	return &logv1.EraseResponse{ErasureId: purge, ClusterId: s.Progress.ClusterID(), HasDeadLetters: s.mayHaveLetters(name)}, nil
}

// deleteKey appends the tombstone of an erasure. Whoever may erase a key's records need not also be its producer.
func (s *Service) deleteKey(ctx context.Context, req *logv1.EraseRequest) (*logv1.EraseResponse, error) {
	by, row, err := s.permitAtLeader(ctx, req.GetTopic())
	if err != nil {
		return nil, err
	}
	if len(req.GetRanges()) > 0 {
		return nil, apierr.Invalid{Field: "delete_key", Why: "it excludes ranges; make two calls"}
	}
	by.Audit("topic", req.GetTopic(), "tombstones", 1)
	pending, err := s.Replica.SubmitTombstone(ctx, row, req.GetTopicId(), req.GetDeleteKey())
	if err != nil {
		return nil, err
	}
	result, err := pending.Wait(ctx)
	if err != nil {
		// The tombstone was submitted, and may still commit.
		return nil, call.OutcomeError(err)
	} else if err := result.Parts[0].Err; err != nil {
		return nil, err
	}
	return &logv1.EraseResponse{TombstoneOffset: uint64(result.FirstOffset)}, nil
}

// GetErasure asks every member whether it has finished a purge.
func (s *Service) GetErasure(ctx context.Context, req *logv1.GetErasureRequest) (*logv1.GetErasureResponse, error) {
	if req.GetTopic() != "" {
		return s.describeLetters(ctx, req)
	}
	reasons, err := s.Replica.Unpurged(ctx, req.GetErasureId())
	if err != nil {
		return nil, err
	}
	resp := &logv1.GetErasureResponse{Done: len(reasons) == 0}
	for _, id := range slices.Sorted(maps.Keys(reasons)) {
		resp.Pending = append(resp.Pending, &logv1.PendingMember{NodeId: id, Reason: reasons[id], AwaitsBackup: replica.AwaitsBackup(reasons[id])})
	}
	return resp, nil
}
