package server_test

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// serveEntries serves the entries [first, last] of a corrupt log. The parameter bad is the index at which the corruption
// begins.
func serveEntries(first, last, bad uint64) func(uint64, uint64) (repair.Extract, error) {
	return func(from, to uint64) (repair.Extract, error) {
		x := repair.Extract{Commit: last - 1, First: first, Last: last}
		for i := from; i <= min(to, last, bad-1) && i >= first && len(x.Entries) < 3; i++ {
			x.Entries = append(x.Entries, commitlog.Entry{Index: i, Term: 2, Type: 1, AppendedAt: 5, Data: []byte{byte(i)}})
		}
		return x, nil
	}
}

func TestFetchEntries(t *testing.T) {
	for name, tc := range map[string]struct {
		first, last, bad uint64 // the indexes of the log's first, last and corrupt entries
		from, to         uint64
		want             []uint64
	}{
		"all of them":             {1, 10, 99, 1, math.MaxUint64, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}},
		"a part":                  {1, 10, 99, 4, 9, []uint64{4, 5, 6, 7, 8, 9}},
		"up to the damage":        {1, 10, 6, 4, 9, []uint64{4, 5}},
		"begins at the damage":    {1, 10, 6, 6, 9, nil},
		"below the start":         {5, 10, 99, 2, 9, nil},
		"beyond the end":          {1, 10, 99, 11, 12, nil},
		"the whole range of uint": {1, 10, 99, 1, math.MaxUint64, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			r.node.extract = serveEntries(tc.first, tc.last, tc.bad)
			// Neither a leader nor Raft is needed.
			r.updateView(func(v *replica.View) { *v = replica.View{ClusterID: cluster, State: replica.StateIdle} })
			s, err := r.peer("n2").FetchEntries(ctxOf(t), &nodev1.FetchEntriesRequest{First: tc.from, Last: tc.to})
			require.NoError(t, err)
			var got []uint64
			messages := 0
			for ; ; messages++ {
				resp, err := s.Recv()
				if errors.Is(err, io.EOF) {
					break
				}
				require.NoError(t, err)
				require.Equal(t, []uint64{tc.last - 1, tc.first, tc.last}, []uint64{resp.CommitIndex, resp.FirstIndex, resp.LastIndex})
				for _, e := range resp.Entries {
					got = append(got, e.Index)
					require.Equal(t, crc32.Checksum(e.Data, crc32.MakeTable(crc32.Castagnoli)), e.PayloadCrc)
					require.Equal(t, []byte{byte(e.Index)}, e.Data)
					require.EqualValues(t, 5, e.AppendedAt)
				}
			}
			require.Equal(t, tc.want, got)
			require.Positive(t, messages, "the commit index and the range are sent even without entries")
		})
	}
}

func TestFetchEntriesRefused(t *testing.T) {
	r := start(t)
	for _, req := range []*nodev1.FetchEntriesRequest{{}, {First: 0, Last: 3}, {First: 4, Last: 3}} {
		s, err := r.peer("n2").FetchEntries(ctxOf(t), req)
		require.NoError(t, err)
		_, err = s.Recv()
		require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), "%v", req)
	}
	r.node.extract = func(uint64, uint64) (repair.Extract, error) {
		return repair.Extract{}, errors.New("the disk is gone")
	}
	s, err := r.peer("n2").FetchEntries(ctxOf(t), &nodev1.FetchEntriesRequest{First: 1, Last: 1})
	require.NoError(t, err)
	_, err = s.Recv()
	require.Equal(t, codes.Internal, status.Code(err))
}

// Peers that repair are served a few at a time, and the others are told to wait.
func TestFetchEntriesIsBounded(t *testing.T) {
	r := start(t)
	entered, release := make(chan struct{}), make(chan struct{})
	r.node.extract = func(first, _ uint64) (repair.Extract, error) {
		entered <- struct{}{}
		<-release
		return repair.Extract{}, nil
	}
	peer := r.peer("n2")
	var open []nodev1.Node_FetchEntriesClient
	for range 4 {
		s, err := peer.FetchEntries(ctxOf(t), &nodev1.FetchEntriesRequest{First: 1, Last: 1})
		require.NoError(t, err)
		open = append(open, s)
		<-entered
	}
	s, err := peer.FetchEntries(ctxOf(t), &nodev1.FetchEntriesRequest{First: 1, Last: 1})
	require.NoError(t, err)
	_, err = s.Recv()
	require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(err))
	_, err = call(peer.StreamCheckpoint(ctxOf(t), &nodev1.FetchCheckpointRequest{MaxIndex: 9})).ok(t).Recv()
	require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(err))
	close(release)
	for _, s := range open {
		_, err := s.Recv()
		require.NoError(t, err)
		_, err = s.Recv()
		require.ErrorIs(t, err, io.EOF)
	}
	_, err = call(peer.StreamCheckpoint(ctxOf(t), &nodev1.FetchCheckpointRequest{MaxIndex: 9})).ok(t).Recv()
	require.NoError(t, err)
}

func TestStreamCheckpoint(t *testing.T) {
	r := start(t)
	r.node.ckpt = repair.Checkpoint{Index: 7, Term: 2, Next: 30, Bytes: 400, Config: []byte("c"), ConfigIndex: 1}
	r.node.ckptState = bytes.Repeat([]byte("state"), 1<<20+1) // it exceeds gRPC's limit for a message
	stream := call(r.peer("n2").StreamCheckpoint(ctxOf(t), &nodev1.FetchCheckpointRequest{MaxIndex: 6})).ok(t)
	require.Zero(t, call(stream.Recv()).ok(t).Index)
	require.ErrorIs(t, call(stream.Recv()).err, io.EOF)

	stream = call(r.peer("n2").StreamCheckpoint(ctxOf(t), &nodev1.FetchCheckpointRequest{MaxIndex: 7})).ok(t)
	resp, err := stream.Recv()
	require.NoError(t, err)
	require.Equal(t, []uint64{7, 2, 30, 400, 1}, []uint64{resp.Index, resp.Term, resp.NextOffset, resp.LogBytes, resp.ConfigurationIndex})
	var state []byte
	for err == nil {
		resp, err = stream.Recv()
		state = append(state, resp.GetState()...)
	}
	require.ErrorIs(t, err, io.EOF)
	require.True(t, bytes.Equal(r.node.ckptState, state))
}

// CompareHash of the fake knows the entries below 10, where its hash is ten times the index. It checks the
// caller's name.
func (n *node) CompareHash(name string, index, _ uint64) (bool, uint64, error) {
	switch {
	case name != "n2":
		return false, 0, &record.InvalidError{Field: "name", Why: name}
	case index > 20:
		return false, 0, apierr.Behind{Visible: 7}
	}
	return index < 10, 10 * index, nil
}

func TestCompareHash(t *testing.T) {
	r := start(t)
	peer := r.peer("n2")
	resp, err := peer.CompareHash(ctxOf(t), &nodev1.CompareHashRequest{Index: 4, Hash: 1})
	require.NoError(t, err)
	require.True(t, resp.GetKnown())
	require.Equal(t, uint64(40), resp.GetHash())
	resp, err = peer.CompareHash(ctxOf(t), &nodev1.CompareHashRequest{Index: 14, Hash: 1})
	require.NoError(t, err)
	require.False(t, resp.GetKnown())
	_, err = peer.CompareHash(ctxOf(t), &nodev1.CompareHashRequest{Index: 24, Hash: 1})
	require.Equal(t, apierr.ReasonBehind, apierr.ReasonOf(err), "a node that has not reached the entry reports BEHIND")
}
