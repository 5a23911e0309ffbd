package replica_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// I29.
func TestTheGateRefusesFormat4UntilTheSwitch(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, func(cfg *replica.Config) { cfg.FirstFormat = entry.FormatTables }, func(s *retentionSim) {
		t, r, ctx := s.t, s.leader().r, s.t.Context()
		appendOnly := record.TopicConfig{AppendOnly: true}
		require.Equal(t, &replica.UpgradeError{Feature: "append_only", Topic: "audit"}, r.CreateTopic(ctx, "audit", appendOnly, 0))
		require.ErrorAs(t, s.followers()[0].r.CreateTopic(ctx, "audit", appendOnly, 0), new(*replica.NotLeaderError), "a follower may lag behind the switch")

		// One client's group fails, and its neighbour in the proxy's batch does not.
		b := forTopic("out", "refused")
		b.Parts[0].Done = &record.Mark{Consumer: record.Consumer{Topic: "in", Name: "c"}, Offset: 2, Span: 2}
		b.Parts = append(b.Parts, forTopic("out", "appended").Parts...)
		b.Count = 2
		require.ErrorContains(t, s.submitPart(b).Err, "logd operator upgrade")
		s.requireRange("out", 0, 1)
		require.Equal(t, entry.FormatTables, r.Topics().Format(), "no use switches")

		require.NoError(t, r.Upgrade(ctx))
		require.NoError(t, r.CreateTopic(ctx, "audit", appendOnly, 0))
	})
}

// The release before this one has left its clusters in format 4. They keep its features until they switch.
func TestFormat4KeepsItsFeaturesAndSwitchesOnlyOnRequest(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, func(cfg *replica.Config) { cfg.FirstFormat = entry.FormatExtended }, func(s *retentionSim) {
		t, r, ctx := s.t, s.leader().r, s.t.Context()
		require.NoError(t, r.CreateTopic(ctx, "orders", record.TopicConfig{Partitions: 2}, 0))
		b := forTopic("_out", "a name with punctuation first")
		require.NoError(t, s.submitPart(b).Err)
		require.Equal(t, entry.FormatExtended, r.Topics().Format())

		require.NoError(t, r.Upgrade(ctx))
		require.Equal(t, replica.Format, r.Topics().Format())
		s.requireRange("_out", 0, 1)
	})
}
