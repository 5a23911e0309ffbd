package topics

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// TrimTopic deletes the oldest records of each partition that the name covers. It checks them all before it trims any.
func (s *Service) TrimTopic(ctx context.Context, req *logv1.TrimTopicRequest) (*logv1.Topic, error) {
	name := req.GetTopic()
	by, err := s.permitWholeAtLeader(ctx, name)
	if err != nil {
		return nil, err
	}
	rows, err := s.Catalog.Select(name)
	isReplaced := err == nil && req.GetTopicId() != 0 && req.GetTopicId() != rows[0].ID
	if isReplaced || errors.Is(err, catalog.ErrNotFound) {
		return nil, apierr.TopicNotFound{Topic: name}
	}
	if err != nil {
		return nil, err
	}
	if err := s.checkRemoval(ctx, name, "a trim"); err != nil {
		return nil, err
	}
	offsets, err := s.trimOffsets(ctx, req, rows)
	if err != nil {
		return nil, err
	}
	var before any = offsets
	if len(offsets) == 1 {
		before = uint64(offsets[0])
	}
	by.Audit("topic", name, "before", before)
	if err := s.trimAll(ctx, rows, offsets); err != nil {
		return nil, err
	}
	return s.describeChanged(ctx, name)
}

// trimOffsets returns the offset of the first record that each of the rows keeps.
func (s *Service) trimOffsets(ctx context.Context, req *logv1.TrimTopicRequest, rows []catalog.Topic) ([]record.Offset, error) {
	move := &logv1.MoveRequest{Call: &logv1.MoveRequest_Trim{Trim: true}, To: &logv1.MoveRequest_Offset{Offset: req.GetBefore()}}
	if req.Time != nil {
		move.To = &logv1.MoveRequest_Time{Time: req.GetTime()}
	}
	if len(req.GetOffsets()) == 0 {
		return s.locateAll(ctx, rows, move)
	}
	offsets := make([]record.Offset, len(rows))
	for i, t := range rows {
		var err error
		offsets[i], err = s.Catalog.OffsetOfPartition(t, req.GetOffsets(), record.BaseTopic(req.GetTopic()) == req.GetTopic())
		if err == nil {
			err = checkTrim(t, offsets[i])
		}
		if err != nil {
			return nil, err
		}
	}
	return offsets, nil
}

// checkTrim refuses what the state machine would refuse, since that judges each partition alone.
func checkTrim(t catalog.Topic, before record.Offset) error {
	switch {
	case t.Config.AppendOnly:
		return &replica.TopicError{Topic: t.Name, Verdict: machine.AppendOnly}
	case before > t.ReadEnd():
		return &replica.TopicError{Topic: t.Name, Verdict: machine.HasOpenRecords}
	}
	return nil
}

// trimAll trims each row with an entry of its own.
func (s *Service) trimAll(ctx context.Context, rows []catalog.Topic, offsets []record.Offset) error {
	var g errgroup.Group
	g.SetLimit(maxParallel)
	if rows[0].HasPartitionedKeys() { // each trim outdates the check of the keys for the others
		g.SetLimit(1)
	}
	var hasTrimmed atomic.Bool
	for i, t := range rows {
		if offsets[i] == 0 {
			continue
		}
		g.Go(func() error {
			err := s.Replica.TrimTopic(ctx, t.Name, t.ID, offsets[i])
			if err == nil {
				hasTrimmed.Store(true)
			}
			return err
		})
	}
	err := g.Wait()
	if err != nil && hasTrimmed.Load() {
		return apierr.OutcomeUnknown{} // most other errors say that nothing has changed
	}
	return err
}
