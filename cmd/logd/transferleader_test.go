package main

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// An operator who cannot connect to the leader can request a leadership transfer through a follower.
func TestTransferFromALeaderThatCannotBeReached(t *testing.T) {
	opt := devOptions(t)
	opt.Heartbeat = 300 * time.Millisecond
	c, err := devcluster.Start(opt)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	waitClusterReady(t, c)
	admin := c.Files(tlsconf.RoleAdmin)
	// On a busy machine an election can happen at any time, so each attempt looks up the current leader.
	testutil.Eventually(t, testTimeout, func() error {
		old, err := c.WaitLeader(testutil.Context(t, testTimeout))
		require.NoError(t, err)
		follower := otherNode(c, old)
		old.Block()
		defer old.Heal()
		got := logd(t, "", "operator", "raft", "transfer-leader", "-address", follower.Addr(),
			"-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key, "-id", follower.Agent().ID())
		if got.code != 0 {
			return errors.New(got.stderr)
		}
		require.Equal(t, "==> "+follower.Agent().ID()+" leads\n", got.stdout)
		return nil
	})
}
