package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/testutil"
)

func TestRaftLogIsPaced(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var out bytes.Buffer
		isStopping := false
		l := New(hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Info}), func() bool { return isStopping }).Named("raft")
		lines := func() []string {
			defer out.Reset()
			return strings.SplitAfter(strings.TrimSuffix(out.String(), "\n"), "\n")
		}
		logPeerDown := func(id string) {
			l.Error("failed to heartbeat to", "peer", raft.ServerAddress(id), "error", "refused")
		}
		for range 3600 { // an hour, once a second
			logPeerDown("node2")
			time.Sleep(time.Second)
		}
		logged := lines()
		require.Equal(t, raftLogBurst+3600/10-1, len(logged))
		require.NotContains(t, logged[0], "left_out")
		require.Contains(t, logged[raftLogBurst], "[ERROR] raft: failed to heartbeat to: peer=node2 error=refused left_out=5")

		logPeerDown("node3")
		require.Contains(t, lines()[0], "peer=node3", "each peer has its own limit")
		l.Warn("failed to heartbeat to", "peer", "node2")
		require.Contains(t, lines()[0], "[WARN]", "each level has its own limit")

		time.Sleep(time.Hour)
		logPeerDown("node2")
		require.Contains(t, lines()[0], "left_out=", "the next line reports how many lines were dropped")
		time.Sleep(time.Hour)
		for range 100 {
			logPeerDown("node2")
		}
		require.Equal(t, raftLogBurst, len(lines()), "a quiet period restores the full burst")

		l.Error("peer has newer term, stopping replication", "peer", "node2")
		require.Contains(t, lines()[0], "[INFO]")
		vote := "failed to make requestVote RPC"
		l.Error(vote, "target", "node2", "error", errors.New("node2 "+election.JustStarted))
		l.Error(vote, "target", "node2", "error", errors.New("refused"))
		logged = lines()
		require.Contains(t, logged[0], "[INFO]")
		require.Contains(t, logged[1], "[ERROR]")
		for i := range 10 * loglimit.MaxKinds {
			l.Info(fmt.Sprint("kind ", i))
		}
		require.Less(t, len(lines()), loglimit.MaxKinds+raftLogBurst+1, "the kinds beyond MaxKinds share one limit")

		l.Error("one of many")
		require.NotEqual(t, []string{""}, lines(), "many kinds of info lines do not suppress an error")
		time.Sleep(raftLogInterval)
		l.Info("kind of its own")
		l.Info("another")
		require.Len(t, lines(), 2)
		for range 10 {
			l.Info("one that is paced alone")
		}
		require.Len(t, lines(), raftLogBurst, "idle kinds are evicted, so a new kind gets its own limit")

		isStopping = true
		l.Error("failed to appendEntries to", "peer", "node9")
		l.With("id", 1).Warn("failed to get log")
		require.Equal(t, []string{""}, lines(), "during shutdown, all lines have the level debug")
	})
}
