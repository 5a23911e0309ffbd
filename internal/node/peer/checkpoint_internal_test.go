package peer

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// checkpointPeer streams its pieces, and then returns its error.
type checkpointPeer struct {
	nodev1.NodeClient
	grpc.ClientStream
	pieces []string
	end    error
}

func (p *checkpointPeer) StreamCheckpoint(context.Context, *nodev1.FetchCheckpointRequest, ...grpc.CallOption) (nodev1.Node_StreamCheckpointClient, error) {
	return p, nil
}

func (p *checkpointPeer) Recv() (*nodev1.FetchCheckpointResponse, error) {
	if len(p.pieces) == 0 {
		return nil, p.end
	}
	defer func() { p.pieces = p.pieces[1:] }()
	return &nodev1.FetchCheckpointResponse{Index: 7, State: []byte(p.pieces[0])}, nil
}

func TestACheckpointComesInPieces(t *testing.T) {
	errCut := errors.New("cut")
	for want, c := range map[string]struct {
		peer checkpointPeer
		err  error
	}{
		"in pieces": {peer: checkpointPeer{pieces: []string{"", "in ", "pieces"}, end: io.EOF}},
		"half":      {checkpointPeer{pieces: []string{"", "half"}, end: errCut}, errCut},
	} {
		ckpt, err := openCheckpoint(t.Context(), &c.peer, 9, func() {})
		require.NoError(t, err)
		require.EqualValues(t, 7, ckpt.Index)
		state, err := io.ReadAll(ckpt.State)
		require.ErrorIs(t, err, c.err)
		require.Equal(t, want, string(state))
	}
}

// An empty result would tell the repair that the peer has no checkpoint.
func TestAPeerWithoutTheStreamFails(t *testing.T) {
	old := &checkpointPeer{end: status.Error(codes.Unimplemented, "unknown method")}
	_, err := openCheckpoint(t.Context(), old, 9, func() {})
	require.ErrorIs(t, err, old.end)
}
