package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

// A cut may rely on an echo as the tombstone that stays, so a lookup must find it even if its partition has no stray left.
func TestALookupSkipsNoPartitionWithAnEcho(t *testing.T) {
	const count = 7
	homes := HomesOf([]byte("ann"), count)
	other := (homes.partitions[0] + 1) % count
	partition := Topic{Config: record.TopicConfig{Partitions: count, Keys: record.KeysNewest}, Floor: 5, PositionAfter: 9}
	partition.Keys.Partition = PartitionKeys{count: count, echoEnd: 5}
	require.True(t, homes.Excludes(&partition, other))
	partition.Keys.Partition.echoEnd = 6
	require.False(t, homes.Excludes(&partition, other))
}
