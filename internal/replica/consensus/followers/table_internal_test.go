package followers

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
)

func TestResponsesDetermineAPeersLastEntry(t *testing.T) {
	type response struct {
		req  raft.AppendEntriesRequest
		resp raft.AppendEntriesResponse
		err  error
	}
	accepts := func(term, prev uint64, entries int) response {
		return response{
			req:  raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev, Entries: make([]*raft.Log, entries)},
			resp: raft.AppendEntriesResponse{Success: true, LastLog: prev},
		}
	}
	heartbeat := func(term, length uint64) response {
		return response{req: raft.AppendEntriesRequest{Term: term}, resp: raft.AppendEntriesResponse{Success: true, LastLog: length}}
	}
	ten := accepts(2, 7, 3)
	rejects := response{req: ten.req, resp: raft.AppendEntriesResponse{LastLog: 12}}
	fails := response{req: accepts(2, 10, 1).req, resp: ten.resp, err: errors.New("connection reset")}
	for name, tc := range map[string]struct {
		responses []response
		want      uint64
	}{
		"the peer accepts entries":                       {[]response{accepts(2, 4, 1), ten}, 10},
		"a heartbeat shows entries of an unknown leader": {[]response{heartbeat(2, 99)}, 0},
		"a heartbeat shows more than it accepted":        {[]response{ten, heartbeat(2, 12)}, 10},
		"a heartbeat shows that it lost entries":         {[]response{ten, heartbeat(2, 4)}, 4},
		"the peer gets some lost entries again":          {[]response{ten, heartbeat(2, 4), rejects, accepts(2, 4, 2)}, 6},
		"the next heartbeat corrects a late one":         {[]response{ten, heartbeat(2, 7), heartbeat(2, 10)}, 10},
		"the answer to an announcement comes late":       {[]response{ten, accepts(2, 7, 0)}, 10},
		"the peer rejects entries":                       {[]response{ten, rejects, heartbeat(2, 12)}, 0},
		"a request fails":                                {[]response{ten, fails}, 10},
		"a new term begins":                              {[]response{ten, heartbeat(4, 10)}, 0},
		"an answer of an earlier term comes late":        {[]response{accepts(4, 5, 1), ten}, 6},
	} {
		v := New("leader", time.Second)
		for _, a := range tc.responses {
			v.Record("n1.00000001", &a.req, &a.resp, a.err)
		}
		require.Equal(t, tc.want, v.reportOf("n1.00000001").log.end(), name)
	}
}

// A leader takes note of what a follower says about its disk, its connections and transfers.
func TestALeaderRecordsItsFollowersRemarks(t *testing.T) {
	v := New("leader", time.Second)
	respondWith := func(remarks string) {
		resp := &raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{Addr: []byte("n1.00000001" + remarks)}, Success: true}
		v.Record("n1.00000001", &raft.AppendEntriesRequest{}, resp, nil)
	}
	respondWith("\x00!n2.00000002\x00to:7:8:\x00low")
	require.True(t, v.IsAnyLow())
	require.True(t, v.reportOf("n1.00000001").low)
	require.Equal(t, []string{"n2.00000002"}, v.reportOf("n1.00000001").unreached)
	respondWith("\x00to:7:8:") // the request is repeated until it gets a response
	require.Len(t, v.Transfers(), 1)
	require.Equal(t, Transfer{By: "n1.00000001", TransferRequest: raftnet.TransferRequest{Term: 7, Number: 8}}, <-v.Transfers())
	respondWith("")
	require.False(t, v.IsAnyLow())
	require.Empty(t, v.reportOf("n1.00000001").unreached)
}

func TestTheDisksOfAMajority(t *testing.T) {
	now := time.Now().Add(time.Hour)
	above, low, spent, silent := report{respondedAt: now}, report{respondedAt: now, low: true}, report{respondedAt: now, low: true, exhausted: true}, report{}
	for name, tc := range map[string]struct {
		isLeaderLow      bool
		b, c             report
		isAbove, canFree bool
	}{
		"one follower is low":               {false, above, low, true, true},
		"the leader is low":                 {true, above, above, true, true},
		"the leader and a follower are low": {true, above, low, false, true},
		"one is low and one silent":         {false, low, silent, false, true},
		"one is spent and one silent":       {false, spent, silent, false, false},
	} {
		v, voters := New("a", time.Second), []string{"a", "b", "c"}
		v.reports = map[string]report{"b": tc.b, "c": tc.c, "no voter": above}
		require.Equal(t, tc.isAbove, v.Disks(voters, tc.isLeaderLow).IsMajorityAbove(), name)
		require.Equal(t, tc.canFree, v.CanMajorityFreeSpace(voters), name)
	}
}
