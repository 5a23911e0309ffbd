package server

import (
	"context"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
)

// CompareHash answers a peer with this node's hash of the state at an entry that was announced for comparison. If the
// peer's hash differs, this node also compares its own with those of the voters.
func (s *Server) CompareHash(ctx context.Context, req *nodev1.CompareHashRequest) (*nodev1.CompareHashResponse, error) {
	known, hash, err := s.replica.CompareHash(callerOf(ctx).identity.Name, req.GetIndex(), req.GetHash())
	if err != nil {
		return nil, err
	}
	return &nodev1.CompareHashResponse{Known: known, Hash: hash}, nil
}
