package topics

import (
	"context"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// GetJobOffsets handles Jobs.GetOffsets.
func (s *Service) GetJobOffsets(ctx context.Context, req *logv1.TopicOffsetsRequest) (*logv1.TopicOffsetsResponse, error) {
	if _, err := s.permitWholeAtLeader(ctx, req.GetTopic()); err != nil {
		return nil, err
	}
	rows, described, err := s.describeNamed(ctx, req.GetTopic())
	if err != nil {
		return nil, err
	}
	t := rows[0]
	resp := &logv1.TopicOffsetsResponse{TopicId: t.ID, Lowest: described.GetLowest(), Next: described.GetNext(), Now: s.Clock().UnixNano()}
	if req.GetPreview() != nil {
		resp.Preview, err = s.previewMove(ctx, req.GetTopic(), rows, req.GetPreview())
		return resp, err
	}
	if len(rows) > 1 {
		return nil, &catalog.PartitionedError{Topic: t.Name}
	}
	if t.HasPins() {
		resp.Lowest = uint64(t.Pins.From)
	}
	resp.Gaps = apiconf.GapRanges(t.Gaps().Within(record.Offset(resp.GetLowest()), t.Next))
	if t.HasOpenRecords() {
		resp.Stable = new(uint64(t.ReadEnd()))
	}
	if req.GetLast() > 0 {
		at, err := s.offsetOfLast(ctx, t, record.Offset(resp.GetLowest()), req.GetLast())
		if err != nil {
			return nil, err
		}
		resp.AtLast = new(uint64(at))
	}
	if req.Time == nil {
		return resp, nil
	}
	at, err := s.offsetAt(ctx, t.WithPins(), req.GetTime())
	resp.AtTime = new(uint64(at))
	return resp, err
}

// permitAtLeader is permitWholeAtLeader for a call that needs one partition.
func (s *Service) permitAtLeader(ctx context.Context, name string) (_ call.Caller, row string, _ error) {
	by, err := s.permitWholeAtLeader(ctx, name)
	if err != nil {
		return by, "", err
	}
	return by.PermitPartition(name)
}

// permitWholeAtLeader is call.Caller.Permit for a confirmed leader. Any other node may not know that the topic has grown.
func (s *Service) permitWholeAtLeader(ctx context.Context, name string) (call.Caller, error) {
	by, err := call.CallerOf(ctx).Permit(name)
	if err != nil {
		return by, err
	}
	return by, s.Progress.ConfirmLeader(ctx)
}

// describeNamed returns the rows that a caller's name stands for, and their description.
func (s *Service) describeNamed(ctx context.Context, name string) ([]catalog.Topic, *logv1.Topic, error) {
	rows, err := s.Catalog.Select(name)
	if errors.Is(err, catalog.ErrNotFound) {
		return nil, nil, apierr.TopicNotFound{Topic: name}
	}
	if err != nil {
		return nil, nil, err
	}
	described, err := s.describeSelections(ctx, selection{name, rows})
	if err != nil {
		return nil, nil, err
	}
	return rows, described[0], nil
}

// nameOf resolves a topic id, since permissions go by name. A caller that may not see the topic learns neither its name nor
// whether it exists.
func (s *Service) nameOf(ctx context.Context, by call.Caller, id uint64) (string, error) {
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return "", err
	}
	switch t, err := s.Catalog.FindID(id); {
	case errors.Is(err, catalog.ErrNotFound):
	case err != nil:
		return "", err
	case by.CanSee(t.Name):
		return t.Name, nil
	default:
		_, _ = by.Permit(t.Name) // only the audit log gets this refusal
	}
	return "", apierr.TopicNotFound{Why: fmt.Sprintf("no topic on which you have a permission has the id %d", id)}
}
