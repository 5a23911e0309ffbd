package declared_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestABlockSetsCompressionWithoutAMajority(t *testing.T) {
	withReplica(t, replica.Format, func(t *testing.T, r *replica.Replica) {
		for _, step := range []struct {
			text  string
			want  record.Compression
			zeros record.TopicFields
		}{{"zstd", record.Zstd, 0}, {"", record.Zstd, 0}, {"none", record.NoCompression, record.SetsCompression}} {
			block := config.Topic{Name: "events", Compression: step.text}
			p := policyOf(self, block)
			p.Replica = r
			require.NoError(t, p.ApplyBlock(t.Context(), block, record.TopicConfig{}))
			got, err := r.Topics().Find("events")
			require.NoError(t, err)
			require.Equal(t, record.TopicConfig{Compression: step.want}, got.Config, step.text)
			require.Equal(t, step.zeros, p.Zeros("events:1"))
			require.Zero(t, p.Zeros("other"))
		}
	})
}

func TestCompressionInFormat4DelaysNoOtherSetting(t *testing.T) {
	withReplica(t, entry.FormatExtended, func(t *testing.T, r *replica.Replica) {
		block := config.Topic{Name: "audit", AppendOnly: true, CompactionLag: time.Hour, Compression: "zstd"}
		rest := record.TopicConfig{AppendOnly: true, CompactionLag: time.Hour}
		p := policyOf(self, block)
		p.Replica = r
		err := p.ApplyBlock(t.Context(), block, rest)
		require.ErrorContains(t, err, `compression (topic "audit") needs format 5`)
		require.NotContains(t, err.Error(), "paused")
		got, _ := r.Topics().Find("audit")
		require.Equal(t, rest, got.Config)
		require.Empty(t, p.OutdatedTopics())

		block.Compression = "none"
		require.NoError(t, p.ApplyBlock(t.Context(), block, rest))
	})
}
