package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestNoOutlineIsSent(t *testing.T) {
	outline, small := &raft.Log{Extensions: []byte{1}}, &raft.Log{Data: []byte("small")}
	stored := raft.Log{Data: []byte("large")}
	trans := &Transport{opt: Options{GetLog: func(_ uint64, out *raft.Log) error {
		*out = stored
		return nil
	}}}
	req := &raft.AppendEntriesRequest{Entries: []*raft.Log{outline, small, outline, small}}
	require.NoError(t, trans.completeEntries(req))
	require.Equal(t, []*raft.Log{&stored, small}, req.Entries)

	stored = raft.Log{Type: raft.LogNoop} // the log's start has reached it
	req.Entries[0] = outline
	require.ErrorIs(t, trans.completeEntries(req), raft.ErrLogNotFound)
}
