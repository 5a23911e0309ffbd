package retention_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestVotersAgreeOnPartitionsAndTheCompactionLag(t *testing.T) {
	type block = record.TopicConfig
	own := block{Partitions: 4, CompactionLag: time.Minute}
	settingsOf := func(b block) *retention.Settings {
		return &retention.Settings{Topics: map[uint64]block{retention.TopicKey("orders"): b}}
	}
	for other, want := range map[block]block{
		own:             own,
		{Partitions: 3}: {},
		{Partitions: 8, CompactionLag: time.Hour}: {Partitions: 4, CompactionLag: time.Hour},
	} {
		var reports retention.Reports
		reports.Note("b", settingsOf(other))
		a := reports.Agreement("a", settingsOf(own), []string{"a", "b", "c"})
		require.Equal(t, want, a.Topic("orders"))
		require.Equal(t, other.CompactionLag <= own.CompactionLag, a.CanExpire("orders:3", own))
		require.Equal(t, other.CompactionLag <= own.CompactionLag, a.AcceptsLag("orders:3", own.CompactionLag))
		require.False(t, a.AcceptsLag("orders:3", 0), "the leader's own block has a lag")
	}
}
