package replica_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAPlanSaysWhetherATopicHasItsOwnSize(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, func(*replica.Config) {}, func(t *testing.T, c sizedCluster) {
		planner := retention.Planner{
			Catalog:  c.leader().r.Topics(),
			LogBytes: func(record.Position) int64 { return 0 },
			IsExempt: func(string) bool { return false },
		}
		hasOwnSizes := func() bool {
			return planner.Decide(t.Context()).HasOwnSizes //nolint:staticcheck // a deprecated field must keep working
		}
		require.False(t, hasOwnSizes())
		c.create("empty", record.TopicConfig{RetainSize: 1 << 20})
		require.True(t, hasOwnSizes())
	})
}
