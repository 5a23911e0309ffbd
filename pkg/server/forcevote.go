package server

import (
	"context"
	"errors"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/replica"
)

// ForceVote makes this node vote although it lacks entries that it had acknowledged.
func (s *Server) ForceVote(ctx context.Context, _ *nodev1.ForceVoteRequest) (*nodev1.ForceVoteResponse, error) {
	forced, err := s.replica.ForceVote(ctx)
	if refused, ok := errors.AsType[*replica.ForceVoteError](err); ok {
		return nil, apierr.Precondition{Why: refused.Error()}
	}
	if err != nil {
		return nil, err
	}
	return &nodev1.ForceVoteResponse{NodeId: s.cfg.NodeID, SilentIds: forced.Silent, LastIndex: forced.LastIndex}, nil
}
