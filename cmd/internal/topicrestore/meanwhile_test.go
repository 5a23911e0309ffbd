package topicrestore

import (
	"io"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/config"
)

func TestABackupLeavesOutATopicUntilItsRestoreEnds(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann", "bob")
	s.giveUp("orders")
	file := s.backup()
	var meanwhile string
	s.mustRestore(file, Options{As: "copy", OnStep: at(Promoting, func() {
		meanwhile = s.backup()
		o := backup.Options{To: math.MaxUint64, Timeout: timeout, Progress: func(uint64) {}}
		result, err := backup.Write(s.ctx, s.proxy, io.Discard, o)
		require.NoError(t, err)
		require.Equal(t, []string{"copy"}, result.BeingRestored)

		o.Topic = "copy"
		o.Timeout = time.Second
		_, err = backup.Write(s.ctx, s.proxy, io.Discard, o)
		require.Error(t, err)
		described, err := s.proxy.Topic("copy").Describe(s.ctx)
		require.NoError(t, err)
		require.True(t, described.GetRestoring())
	})})
	require.Equal(t, contents{Records: map[string][]string{}}, contentsOf(t, meanwhile, "copy"))
	require.Equal(t, contentsOf(t, file, "orders"), contentsOf(t, meanwhile, "orders"))
	require.Len(t, s.contents("copy").Records["copy"], 2)
}

// A restore is needed just when records are missing, so an erasure before it often finds none.
func TestAnErasureThatFoundNoRecordCounts(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann", "bob")
	s.produce("other", "ann")
	file := s.backup()
	_, err := s.proxy.Topic("orders").Trim(s.ctx, 2)
	require.NoError(t, err)
	_, err = s.proxy.Topic("orders").EraseKey(s.ctx, []byte("ann"))
	require.NoError(t, err)
	s.requireRefused(file, Options{Replace: true}, "-no-erasures is refused")
	s.mustRestore(file, Options{Topic: "other", Replace: true})
}

func TestTheLeaderSparesATopicThatBecomesProtectedDuringItsReplacement(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann")
	file := s.backup()
	s.produce("orders", "bob")
	_, err := s.restore(file, Options{Replace: true, OnStep: at(Deleting, func() {
		node := s.Nodes()[0]
		protecting := node.Config()
		protecting.Topics.Protect = []string{"orders"}
		_, err := node.Agent().Reload(func() (config.Node, error) { return protecting, nil })
		require.NoError(t, err)
	})})
	require.ErrorContains(t, err, "is protected")
	require.Len(t, s.contents("orders").Records["orders"], 2)
}
