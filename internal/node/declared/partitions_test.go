package declared_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestBlocksWithPartitionsOrACompactionLag(t *testing.T) {
	type settings = record.TopicConfig
	block := config.Topic{Name: "orders", Partitions: 3, CompactionLag: time.Hour}
	whole := settings{Partitions: 3, CompactionLag: time.Hour}
	longer := settings{Partitions: 3, CompactionLag: 2 * time.Hour}
	for name, c := range map[string]struct {
		stored       *settings
		agreed, want settings
		why          string
	}{
		"creation":                    {nil, whole, whole, ""},
		"creation without a majority": {nil, settings{}, settings{}, "no majority"},
		"growth":                      {&settings{}, whole, whole, ""},
		"growth without a majority":   {&settings{}, settings{}, settings{CompactionLag: time.Hour}, "no majority"},
		"a larger topic":              {&settings{Partitions: 5}, whole, settings{Partitions: 5, CompactionLag: time.Hour}, ""},
		"a refused growth":            {&settings{AppendOnly: true}, whole, settings{AppendOnly: true, CompactionLag: time.Hour}, "append-only"},
		"a shorter lag":               {&longer, whole, whole, ""},
		"a shorter lag on one node":   {&longer, longer, longer, ""},
	} {
		withReplica(t, func(t *testing.T, r *replica.Replica) {
			if c.stored != nil {
				require.NoError(t, r.CreateTopic(t.Context(), "orders", *c.stored, 0))
			}
			p := policyOf(self, block)
			p.Replica = r
			if c.stored != nil && c.stored.CompactionLag == 0 {
				require.Len(t, p.OutdatedTopics(), c.stored.PartitionCount(), "%s: every partition waits for the lag", name)
			}
			err := p.ApplyBlock(t.Context(), block, c.agreed)
			if c.why == "" {
				require.NoError(t, err, name)
			} else {
				require.ErrorContains(t, err, c.why, name)
			}
			last, _ := r.Topics().Find(record.RowName("orders", c.want.PartitionCount()-1))
			require.Equal(t, c.want, last.Config, name)
		})
	}
}

func TestHistoryNeedNotWaitForTheGrowthOfItsBlock(t *testing.T) {
	withReplica(t, func(t *testing.T, r *replica.Replica) {
		require.NoError(t, r.CreateTopic(t.Context(), "orders", record.TopicConfig{Keys: record.KeysNewest}, 0))
		block := config.Topic{Name: "orders", Keys: "history", Partitions: 2}
		p := policyOf(self, block)
		p.Replica = r
		agreed := record.TopicConfig{Keys: record.KeysHistory}
		require.ErrorContains(t, p.ApplyBlock(t.Context(), block, agreed), "no majority")
		first, _ := r.Topics().Find("orders")
		require.Equal(t, record.KeysHistory, first.Config.Keys)
		agreed.Partitions = 2
		require.NoError(t, p.ApplyBlock(t.Context(), block, agreed))
		got, _ := r.Topics().Find("orders:1")
		require.Equal(t, agreed, got.Config)
	})
}
