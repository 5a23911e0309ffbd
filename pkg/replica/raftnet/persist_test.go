package raftnet

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// Retries to an absent peer end when replication is no longer wanted, or when the transport closes. A
// heartbeat reports its failure at once.
func TestPersistEnds(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var wanted atomic.Bool
		dials := 0
		a := New(Options{
			ID: "a.00000001", Cluster: transportCluster, Logger: hclog.NewNullLogger(), Rules: AllRules,
			Start: func() (uint64, uint64) { return 0, 0 }, Restored: func() {}, Answers: NewAnswers(false),
			Dial:       func(context.Context, string) (net.Conn, error) { dials++; return nil, errors.New("refused") },
			Replicates: func(id string, term uint64) bool { return wanted.Load() && id == "b.00000002" && term == 3 },
		})
		append1 := &raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: 1, Term: 3}}}
		took := func(req *raft.AppendEntriesRequest) time.Duration {
			begin := time.Now()
			require.ErrorContains(t, a.call("b.00000002", req), "refused")
			return time.Since(begin)
		}
		require.Zero(t, took(append1), "not the leader")
		wanted.Store(true)
		require.Zero(t, took(&raft.AppendEntriesRequest{Term: 3}), "a heartbeat")
		require.Zero(t, took(&raft.AppendEntriesRequest{Term: 2, LeaderCommitIndex: 1}), "an older term")

		time.AfterFunc(time.Minute, func() { wanted.Store(false) })
		dials = 0
		require.InDelta(t, time.Minute, took(append1), float64(lastRetry))
		require.Less(t, dials, 300, "it does not spin")

		wanted.Store(true)
		time.AfterFunc(time.Second, func() { _ = a.Close() })
		require.Equal(t, time.Second, took(append1))
	})
}
