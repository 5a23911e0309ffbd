package replica_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestPacksWithTheLargestRecordsAreCompactedAndRepaired(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	configure := func(cfg *replica.Config) {
		cfg.ScrubRate = 1 << 20
	}
	withSizes(t, 3, configure, func(t *testing.T, sized sizedCluster) {
		c := compactedCluster{sized}
		c.create("users", record.TopicConfig{Keys: record.KeysNewest})
		noise := make([]byte, record.MaxLargeBytes-100) // it does not compress, so the pack is as large
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		kept := keyedPart("users", "bob", string(noise), nil)
		for _, part := range []record.Part{keyedPart("users", "ann", string(make([]byte, len(noise))), nil), kept} {
			// Apart from Kafka's batches, only a dead letter may be so large.
			batch := replica.Batch{Parts: []record.Part{part}, Count: 1, Timestamp: time.Now().UnixNano(), IsDeadLetter: true}
			result, err := c.leader().submitAndWait(batch)
			require.NoError(t, err)
			require.NoError(t, result.Parts[0].Err)
		}
		c.write("eve")
		c.compactNow("")
		c.write("ann")
		c.compactNow("users")
		time.Sleep(5 * time.Second)

		var largest manifest.File
		for f := range c.leader().r.Topics().View().Runs.Files {
			if f.Size > largest.Size {
				largest = f
			}
		}
		intact := c.leader().packContents(largest)
		require.Greater(t, len(intact), len(noise))
		c.leader().replacePack(largest, packHarms["corrupt"](slices.Clone(intact)))
		c.followers()[0].replacePack(largest, nil)
		time.Sleep(time.Minute)

		for _, n := range c.up() {
			require.True(t, slices.Equal(intact, n.packContents(largest)), n.id)
			require.Equal(t, []record.Offset{1, 2, 3}, n.storedOffsets("users"), n.id)
			batches, err := n.r.Topics().Records.Read(c.topic("users"), 1, 0, func(n int) []byte { return make([]byte, n) })
			require.NoError(t, err)
			require.True(t, slices.Equal(kept.Records, batches[0].Records), n.id)
		}
		histories{"ann": {3}, "bob": {1}}.requireOn(c.cluster, "users")
	})
}
