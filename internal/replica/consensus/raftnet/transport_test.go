package raftnet

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/testutil"
)

const transportCluster = "00000000-0000-4000-8000-000000000000"

// newTransportPair returns two transports. Transport "a" dials transport "b".
func newTransportPair(t *testing.T) (a, b *Transport) {
	ids := []string{"a.00000001", "b.00000002"}
	ts := make([]*Transport, 2)
	for i := range ts {
		ts[i] = New(Options{
			ID: ids[i], Cluster: transportCluster, Logger: hclog.NewNullLogger(),
			Start: func() (uint64, uint64) { return 0, 0 }, Restored: func() {}, Answers: NewAnswers(),
			Dial: func(context.Context, string) (net.Conn, error) {
				near, far := net.Pipe()
				ts[1-i].Accept(far, identity.NameOf(ids[i]))
				return near, nil
			},
		})
		t.Cleanup(func() { require.NoError(t, ts[i].Close()) })
	}
	return ts[0], ts[1]
}

func rpcHeader(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(id), Addr: []byte(id)}
}

func (t *Transport) call(to string, req *raft.AppendEntriesRequest) error {
	req.RPCHeader = rpcHeader(t.opt.ID)
	return t.AppendEntries(raft.ServerID(to), raft.ServerAddress(to), req, &raft.AppendEntriesResponse{})
}

// I5: whatever handler Raft sets, a heartbeat arrives on Consumer. Without the
// rule it goes to the handler, beside the main loop.
func TestHeartbeatsArriveOnConsumer(t *testing.T) {
	a, b := newTransportPair(t)
	viaConsumer, viaHandler := 0, 0
	var wg sync.WaitGroup
	wg.Add(1)
	stop := make(chan struct{})
	go func() {
		defer wg.Done()
		for {
			select {
			case rpc := <-b.Consumer():
				viaConsumer++
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-stop:
				return
			}
		}
	}()
	require.NoError(t, a.call(b.opt.ID, &raft.AppendEntriesRequest{Term: 1}))
	b.SetHeartbeatHandler(func(rpc raft.RPC) {
		viaHandler++
		rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
	})
	require.NoError(t, a.call(b.opt.ID, &raft.AppendEntriesRequest{Term: 1}))
	close(stop)
	wg.Wait()
	require.Equal(t, []int{2, 0}, []int{viaConsumer, viaHandler})
}

// I9: an RPC carries at most 4 MiB of entries, and Raft sees which were sent.
func TestAppendEntriesAreCutByBytes(t *testing.T) {
	a, b := newTransportPair(t)
	send := func(n, size int) (sent, received int) {
		req := &raft.AppendEntriesRequest{Term: 1}
		for i := range n {
			req.Entries = append(req.Entries, &raft.Log{Index: uint64(i + 1), Term: 1, Data: make([]byte, size)})
		}
		done := make(chan error, 1)
		go func() { done <- a.call(b.opt.ID, req) }()
		rpc := <-b.Consumer()
		received = len(rpc.Command.(*raft.AppendEntriesRequest).Entries)
		rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		require.NoError(t, <-done)
		return len(req.Entries), received
	}
	sent, received := send(10, 1<<20)
	require.Equal(t, sent, received)
	require.Equal(t, 3, received)
	_, received = send(1, 5<<20)
	require.Equal(t, 1, received, "an entry above the limit is still sent")
	_, received = send(64, 100)
	require.Equal(t, 64, received)
}

// A vote request succeeds even if the pooled connections to the peer have died.
func TestVotesSurviveConnectionsThatDiedInThePool(t *testing.T) {
	a, b := newTransportPair(t)
	var wg sync.WaitGroup
	stop := make(chan struct{})
	wg.Add(1)
	go func() {
		defer wg.Done()
		for {
			select {
			case rpc := <-b.Consumer():
				rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
			case <-stop:
				return
			}
		}
	}()
	vote := func() error {
		return a.RequestVote(raft.ServerID(b.opt.ID), raft.ServerAddress(b.opt.ID),
			&raft.RequestVoteRequest{RPCHeader: rpcHeader(a.opt.ID), Term: 2}, &raft.RequestVoteResponse{})
	}
	var calls sync.WaitGroup
	for range maxPool {
		calls.Add(1)
		go func() {
			defer calls.Done()
			require.NoError(t, vote())
		}()
	}
	calls.Wait()
	b.mu.Lock()
	for c := range b.conns {
		_ = c.Conn.Close()
	}
	b.mu.Unlock()
	require.NoError(t, vote())
	close(stop)
	wg.Wait()
}

// Raft's addresses are the node ids, unchanged: Raft persists votes in this form.
func TestAddressesAreIDs(t *testing.T) {
	a, _ := newTransportPair(t)
	require.Equal(t, raft.ServerAddress(a.opt.ID), a.LocalAddr())
	require.Equal(t, []byte("x.00000009"), a.EncodePeer("y", "x.00000009"))
	require.Equal(t, raft.ServerAddress("x.00000009"), a.DecodePeer([]byte("x.00000009")))
	_, err := a.AppendEntriesPipeline("x", "x")
	require.ErrorIs(t, err, raft.ErrPipelineReplicationNotSupported)
}

// I12: at most maxPeers peers are connected at a time. A peer without a connection does not count, however
// many nodes were replaced while this one ran.
func TestPeersThatAreGoneDoNotCount(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		tr := New(Options{
			ID: "b.00000002", Cluster: transportCluster, Logger: hclog.NewNullLogger(),
			Start: func() (uint64, uint64) { return 0, 0 }, Restored: func() {}, Answers: NewAnswers(),
		})
		n := 0
		connect := func() net.Conn {
			n++
			id := fmt.Sprintf("p%d.%08x", n, n)
			near, far := net.Pipe()
			tr.Accept(far, identity.NameOf(id))
			_, err := near.Write(preface{Cluster: transportCluster, From: id, To: tr.opt.ID}.encode())
			require.NoError(t, err)
			synctest.Wait()
			return near
		}
		isAdmitted := func() bool {
			tr.mu.Lock()
			defer tr.mu.Unlock()
			for c := range tr.conns {
				if c.peer == fmt.Sprintf("p%d.%08x", n, n) {
					return true
				}
			}
			return false
		}
		for range 3 * maxPeers { // one after the other
			c := connect()
			require.True(t, isAdmitted(), n)
			require.NoError(t, c.Close())
			synctest.Wait()
		}
		require.Empty(t, tr.conns)
		var open []net.Conn
		for range maxPeers { // at the same time
			open = append(open, connect())
			require.True(t, isAdmitted(), n)
		}
		_ = connect()
		require.False(t, isAdmitted())
		require.NoError(t, open[7].Close())
		synctest.Wait()
		last := connect()
		require.True(t, isAdmitted())
		for _, c := range append(open, last) {
			_ = c.Close()
		}
		require.NoError(t, tr.Close())
	})
}

// I9: Raft has one outstanding AppendEntries per peer. Without the rule it keeps several in a pipeline, where
// the transport does not shorten them.
func TestOneAppendEntriesIsInFlight(t *testing.T) {
	a, b := newTransportPair(t)
	_, err := a.AppendEntriesPipeline(raft.ServerID(b.opt.ID), raft.ServerAddress(b.opt.ID))
	require.ErrorIs(t, err, raft.ErrPipelineReplicationNotSupported)
}

// If a peer refuses entries with records, the transport pauses, and then sends only the entries before them and the
// commit index. It shortens Raft's request, so Raft sees which entries were sent. Without the rule Raft gets the
// failure, and would back off for longer and longer.
func TestARefusalLeavesTheRecordsOut(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		a, b := newTransportPair(t)
		var low []bool
		a.opt.Answered = func(id string, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) {
			low = append(low, IsRefusal(err) || IsLow(resp))
		}
		b.opt.IsDiskLow, b.opt.DiskFullCount = func() bool { return true }, func() uint64 { return 0 }
		b.opt.Admit = func(entries []*raft.Log) error {
			for _, e := range entries {
				if HasRecords(e) {
					return ErrRefused
				}
			}
			return nil
		}
		var got [][]*raft.Log
		var commits []uint64
		done := make(chan struct{})
		go func() {
			defer close(done)
			for {
				select {
				case rpc := <-b.Consumer():
					req := rpc.Command.(*raft.AppendEntriesRequest)
					got, commits = append(got, req.Entries), append(commits, req.LeaderCommitIndex)
					rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: rpcHeader(b.opt.ID), Success: true}, nil)
				case <-b.ctx.Done():
					return
				}
			}
		}()
		command := func(index uint64, data []byte) *raft.Log {
			return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data}
		}
		req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 4, PrevLogTerm: 1, LeaderCommitIndex: 4,
			Entries: []*raft.Log{{Index: 5, Term: 1, Type: raft.LogNoop}, command(6, entry.SetLowest(1)), command(7, entry.BeginData(nil, 1)), command(8, entry.SetLowest(2))}}
		begin := time.Now()
		err := a.call(b.opt.ID, req)
		require.NoError(t, err)
		require.Equal(t, refusedPause, time.Since(begin))
		require.Len(t, req.Entries, 2, "the request is shortened to the entries that were sent")
		require.Len(t, got, 1)
		require.Len(t, got[0], 2)
		require.Equal(t, []uint64{4}, commits)
		require.Equal(t, []bool{true, true}, low, "both the refusal and the next answer's suffix report the low disk")
		require.NoError(t, a.Close())
		require.NoError(t, b.Close())
		<-done
	})
}

// A follower whose disk is too full to store entries responds with an error. Success=false would make its leader go back
// in the log.
func TestAFullStoreIsAnError(t *testing.T) {
	resp := &raft.RPCResponse{Response: &raft.AppendEntriesResponse{RPCHeader: rpcHeader("b.00000002")}}
	addLowSuffix(resp, true)
	require.True(t, IsRefusal(resp.Error))
	resp = &raft.RPCResponse{Response: &raft.AppendEntriesResponse{RPCHeader: rpcHeader("b.00000002"), Success: true}}
	addLowSuffix(resp, true)
	require.NoError(t, resp.Error, "a success stays a success if another write hit the full disk")
	resp = &raft.RPCResponse{Response: &raft.AppendEntriesResponse{RPCHeader: rpcHeader("b.00000002")}}
	addLowSuffix(resp, false)
	require.NoError(t, resp.Error, "Raft's own rejection does not become an error")
}
