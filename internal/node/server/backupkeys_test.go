package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestABackupLacksNoRecordWhoseReplacementItLacks(t *testing.T) {
	r := startTopics(t, backupPolicy)
	require.NoError(t, r.real.CreateTopic(r.ctx, "k", record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: time.Millisecond}, 0))
	putAndCompact := func(keys ...string) {
		for _, key := range keys {
			part := &logv1.TopicRecords{Topic: "k", Records: []*logv1.Record{{Key: []byte(key)}}}
			call(r.alice.ProduceBatch(r.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})).ok(t)
		}
		r.real.Packer().FlushSoon()
		require.Eventually(t, func() bool { k, _ := r.real.Topics().Find("k"); return k.Keys.Clean == k.Next }, testTimeout, time.Millisecond)
	}
	putAndCompact("x", "y", "x")
	held := r.planBackup("k").ok(t)
	unheld, want := proto.CloneOf(held), []string{"k 0+1", "k 1+1", "k 2+1"}
	unheld.Hold = 0
	require.Equal(t, want, r.fetchBackup(unheld).ok(t))

	ahead := proto.CloneOf(unheld)
	ahead.Topics[0].Clean, ahead.Topics[0].Through = 4, 4
	require.ErrorAs(t, r.fetchBackup(ahead).refusal(t), new(apierr.Behind), "a node that has yet to apply a compaction")

	putAndCompact("y")
	require.ErrorAs(t, r.fetchBackup(unheld).refusal(t), new(apierr.OutOfRange))
	require.Equal(t, want, r.fetchBackup(held).ok(t), "the first two offsets are not one hole")
	unheld.Topics[0].First = 2
	require.Equal(t, want[2:], r.fetchBackup(unheld).ok(t), "its remaining records are unchanged")
}
