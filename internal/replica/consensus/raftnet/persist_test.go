package raftnet

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// Retries to an absent peer end when replication is no longer wanted, or when the transport closes. A
// heartbeat reports its failure at once.
func TestRetriesToAnAbsentPeerEnd(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var wanted atomic.Bool
		dials := 0
		a := New(Options{
			ID: "a.00000001", Cluster: transportCluster, Logger: hclog.NewNullLogger(),
			Start: func() (uint64, uint64) { return 0, 0 }, Restored: func() {}, Answers: NewAnswers(),
			Dial:           func(context.Context, string) (net.Conn, error) { dials++; return nil, errors.New("refused") },
			HasToReplicate: func(id string, term uint64) bool { return wanted.Load() && id == "b.00000002" && term == 3 },
		})
		append1 := &raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: 1, Term: 3}}}
		took := func(req *raft.AppendEntriesRequest) time.Duration {
			begin := time.Now()
			require.ErrorContains(t, a.call("b.00000002", req), "refused")
			return time.Since(begin)
		}
		require.Zero(t, took(append1), "a node that does not lead does not retry")
		wanted.Store(true)
		require.Zero(t, took(&raft.AppendEntriesRequest{Term: 3}), "a heartbeat is not retried")
		require.Zero(t, took(&raft.AppendEntriesRequest{Term: 2, LeaderCommitIndex: 1}), "a request of an older term is not retried")

		time.AfterFunc(time.Minute, func() { wanted.Store(false) })
		dials = 0
		require.InDelta(t, time.Minute, took(append1), float64(maxRetryPause))
		require.Less(t, dials, 300, "the transport pauses between retries")

		wanted.Store(true)
		time.AfterFunc(time.Second, func() { _ = a.Close() })
		require.Equal(t, time.Second, took(append1))
	})
}

// I15: the transport retries after a timeout even though the codec wraps the connection's error, so Raft never sees the
// timeout.
func TestATimeoutIsRetried(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 1, nil)
		var requests int
		l.fault = func(raft.RPC, *raft.AppendEntriesRequest) bool { requests++; return requests == 1 }
		l.replicate(t, 0, 1)
		require.EqualValues(t, 2, l.dials.Load())
	})
}

// resetConn fails like a connection to a machine that has restarted, once isReset is true.
type resetConn struct {
	net.Conn
	isReset *atomic.Bool
}

func (c resetConn) Read(b []byte) (int, error) {
	if c.isReset.Swap(false) {
		return 0, &net.OpError{Op: "read", Err: syscall.ECONNRESET}
	}
	return c.Conn.Read(b)
}

func TestAVoteRequestSurvivesAResetConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		a, b := newTransportPair(t)
		var isReset atomic.Bool
		dial := a.opt.Dial
		a.opt.Dial = func(ctx context.Context, id string) (net.Conn, error) {
			conn, err := dial(ctx, id)
			return resetConn{conn, &isReset}, err
		}
		go func() {
			for range 3 { // the request on the reset connection arrives too
				rpc := <-b.Consumer()
				rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
			}
		}()
		for _, reset := range []bool{false, true} {
			isReset.Store(reset)
			var resp raft.RequestVoteResponse
			require.NoError(t, a.RequestVote(followerID, followerID, &raft.RequestVoteRequest{RPCHeader: rpcHeader(leaderID), Term: 2}, &resp))
			require.True(t, resp.Granted)
		}
		synctest.Wait()
	})
}

// I12: a follower whose Raft is stalled keeps only the newest requests that the leader has given up.
func TestAbandonedRequestsAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		a, b := newTransportPair(t)
		for term := range uint64(3 * maxInbound) {
			require.ErrorIs(t, a.call(followerID, &raft.AppendEntriesRequest{Term: term}), os.ErrDeadlineExceeded)
		}
		synctest.Wait()
		var terms []uint64
		for range maxInbound {
			terms = append(terms, (<-b.Consumer()).Command.(*raft.AppendEntriesRequest).Term)
		}
		require.EqualValues(t, 2*maxInbound, slices.Min(terms), "the follower keeps the newest requests")
		b.mu.Lock()
		defer b.mu.Unlock()
		require.Len(t, b.conns, maxInbound)
	})
}

func TestCommitsAreNotAnnouncedToARemovedFollower(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 1, nil)
		l.replicate(t, 0, 1)
		var tries atomic.Int32
		l.leader.opt.HasToReplicate = func(string, uint64) bool { tries.Add(1); return false }
		l.leader.push.commit = func() uint64 { return 1 }
		for range 10 {
			l.leader.Committed(1)
			time.Sleep(time.Second)
		}
		require.EqualValues(t, 1, tries.Load())
	})
}

func TestAPeerThatConnectsEndsThePause(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		a, b := newTransportPair(t)
		back, dial := time.Now().Add(time.Minute), a.opt.Dial
		a.opt.HasToReplicate = func(string, uint64) bool { return true }
		a.opt.Dial = func(ctx context.Context, id string) (net.Conn, error) {
			if time.Now().Before(back) {
				return nil, errors.New("refused")
			}
			return dial(ctx, id)
		}
		sent := make(chan error, 1)
		go func() {
			sent <- a.call(followerID, &raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: 1, Term: 3}}})
		}()
		time.Sleep(time.Until(back))
		conn, err := (&outbound{t: b}).Dial(leaderID, rpcTimeout)
		require.NoError(t, err)
		defer conn.Close()
		rpc := <-b.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true}, nil)
		require.NoError(t, <-sent)
		require.Zero(t, time.Since(back))
	})
}
