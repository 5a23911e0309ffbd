package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// A follower's remarks reach the leader together with the state of its disk. A leader whose version supports neither
// takes the whole field for a node id.
func TestRemarksInAResponse(t *testing.T) {
	response := func() raft.RPCResponse {
		return raft.RPCResponse{Response: &raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{Addr: []byte("n1.00000001")}, Success: true}}
	}
	addr := func(r raft.RPCResponse) []byte { return r.Response.(*raft.AppendEntriesResponse).Addr }
	for name, want := range map[string]Remarks{
		"none":                     {},
		"unreached":                {Unreached: []string{"n2.00000002", "n3.00000003"}},
		"a transfer":               {Transfer: &TransferRequest{Term: 7, Number: 8, Target: "n:3.00000003"}},
		"spent":                    {IsExhausted: true},
		"speed":                    {Speed: []byte("1:2:3:4:1:0"), HasReaders: true},
		"readers":                  {HasReaders: true},
		"unreached and a transfer": {Unreached: []string{"n2.00000002"}, Transfer: &TransferRequest{Term: 7, Number: 8}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, low := range []bool{false, true} {
				resp := response()
				addRemarks(&resp, want.Encode())
				if low {
					addLowSuffix(&resp, false)
				}
				require.Equal(t, want, ReadRemarks(addr(resp)))
				require.Equal(t, low, IsLow(resp.Response.(*raft.AppendEntriesResponse)))
			}
		})
	}
	for _, malformed := range []string{"n1\x00", "n1\x00later", "n1\x00to:", "n1\x00to:1:x:", "n1\x00to:-1:1:n2"} {
		require.Equal(t, Remarks{}, ReadRemarks([]byte(malformed)), "%q", malformed)
	}
}
