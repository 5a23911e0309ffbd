package topics

import (
	"context"
	"errors"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/server/internal/call"
)

// describeLetters tells a manager of a topic where an erasure has to search. A listing hides the topics on which the caller has
// no permission, so without this it would take hidden letters for none.
func (s *Service) describeLetters(ctx context.Context, req *logv1.GetErasureRequest) (*logv1.GetErasureResponse, error) {
	name := req.GetTopic()
	if _, err := call.CallerOf(ctx).Permit(name); err != nil {
		return nil, err
	}
	if req.GetErasureId() != 0 {
		return nil, apierr.Invalid{Field: "topic", Why: "it excludes erasure_id; make two calls"}
	}
	// A stale node could miss a topic of dead letters, and the erasure would leave the copies there.
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	letters, err := s.findLetters(name)
	if err != nil {
		return nil, err
	}
	own, err := s.ownLetters(name)
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	letters.FirstOwnLetter = uint64(own.First)
	letters.CompleteFrom = uint64(own.CompleteFrom)
	return &logv1.GetErasureResponse{DeadLetters: letters}, nil
}

// findLetters looks at <name>.dead, <name>.dead.dead and so on. Each may outlive the one before it.
func (s *Service) findLetters(name string) (*logv1.DeadLetters, error) {
	letters := new(logv1.DeadLetters)
	for name += record.DeadSuffix; len(name) <= record.MaxStoredName; name += record.DeadSuffix {
		t, err := s.Catalog.Find(name)
		if errors.Is(err, catalog.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		letters.HadRecords = letters.HadRecords || t.Next > 0
		if t.HasRecords() || t.HasPins() {
			letters.Topics = append(letters.Topics, name)
		}
	}
	return letters, nil
}

func (s *Service) ownLetters(name string) (catalog.OwnLetters, error) {
	t, err := s.Catalog.Find(name)
	if err != nil {
		return catalog.OwnLetters{}, err
	}
	dead, err := s.Catalog.Find(name + record.DeadSuffix)
	if err != nil {
		return catalog.OwnLetters{}, err
	}
	return s.Catalog.OwnLettersOf(t, dead), nil
}

// mayHaveLetters is true in doubt, since an erasure that has taken effect must not fail.
func (s *Service) mayHaveLetters(name string) bool {
	if name == "" {
		return false
	}
	letters, err := s.findLetters(name)
	return err != nil || len(letters.GetTopics()) > 0
}
