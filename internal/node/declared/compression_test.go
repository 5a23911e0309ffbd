package declared_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestABlockSetsCompressionWithoutAMajority(t *testing.T) {
	withReplica(t, func(t *testing.T, r *replica.Replica) {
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
