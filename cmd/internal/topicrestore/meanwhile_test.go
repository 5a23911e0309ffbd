package topicrestore

import (
	"crypto/rand"
	"io"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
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

func TestARestoreDoesNotPushOtherTopicsBeyondTheClustersSize(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, func(n *config.Node) {
		n.Log.SegmentSize = config.MiB
		n.Retain.Size = 8 * config.MiB
	})
	for _, topic := range []string{"orders", "invoices"} {
		for range 6 {
			value := make([]byte, 512<<10)
			_, _ = rand.Read(value) // it never fails
			_, err := s.proxy.Topic(topic).Produce(s.ctx, &logv1.Record{Value: value})
			require.NoError(t, err)
		}
	}
	file := s.backup()
	s.requireRefused(file, Options{As: "old"}, "Give it a retention of its own")
	s.mustRestore(file, Options{As: "old", RetainAge: new(time.Hour)})
	s.mustRestore(file, Options{Replace: true}) // the replaced topic makes space
	require.Len(t, s.contents("invoices").Records["invoices"], 6)
}
