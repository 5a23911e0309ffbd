package raftnet

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestNoOutlineIsSent(t *testing.T) {
	outline, small := &raft.Log{Extensions: []byte{1}}, &raft.Log{Data: []byte("small")}
	stored := raft.Log{Data: []byte("large")}
	trans := &Transport{opt: Options{MaxBytes: 8, GetLog: func(_ uint64, out *raft.Log) error {
		*out = stored
		return nil
	}}}
	req := &raft.AppendEntriesRequest{Entries: []*raft.Log{outline, small, outline, small}}
	require.NoError(t, trans.completeEntries(req))
	require.Equal(t, []*raft.Log{&stored, small}, req.Entries)

	stored.Data = []byte("four")
	req.Entries = slices.Repeat([]*raft.Log{outline}, 64)
	require.NoError(t, trans.completeEntries(req))
	require.Equal(t, slices.Repeat([]*raft.Log{&stored}, 5), req.Entries, "two requests, and the entry that shows them to be full")

	stored = raft.Log{Type: raft.LogNoop} // the log's start has reached it
	req.Entries[0] = outline
	require.ErrorIs(t, trans.completeEntries(req), raft.ErrLogNotFound)
}
