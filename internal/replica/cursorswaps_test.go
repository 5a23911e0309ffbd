package replica_test

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// D9. The lagging follower still has the second value of ann, which a batch would put ahead of the first.
func TestABatchSpansNoHoleWhileAFollowerLacksItsSwap(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := sized(newCluster(t, inNewestFormat))
		var stalls sync.Map // by the node's id: a channel that is closed when it may store entries again
		c.onOpen = func(id string, r *replica.Replica) {
			r.BeforeStoring(func() {
				if end, ok := stalls.Load(id); ok {
					<-end.(chan struct{})
				}
			})
		}
		c.bootSettled(3)
		c.create("docs", record.TopicConfig{Keys: record.KeysNewest, Partitions: 2})
		for _, w := range [][2]string{{"docs", "x"}, {"docs:1", "ann"}, {"docs", "ann"}, {"docs", "y"}, {"docs", "ann"}, {"docs", "z"}, {"docs:1", "z"}} {
			_, err := c.appendGroup(writeIn(w[0], w[1], "v"))
			require.NoError(t, err)
		}
		c.awaitEqual()
		end := make(chan struct{})
		resume := sync.OnceFunc(func() { close(end) })
		defer resume()
		stalls.Store(c.followers()[0].id, end)
		r := c.leader().r
		_, err := r.Erase(t.Context(), "docs", manifest.Erase{})
		require.NoError(t, err)
		c.eventually(func() bool { return c.topic("docs").Keys.Clean == 5 }, "compacted")

		batchEnd := func() record.Offset {
			step, err := r.Consumers().NextOfAll(t.Context(), dispatch.Caller{}, record.Consumer{Topic: "docs", Name: "cache"}, "", 0)
			require.NoError(t, err)
			require.Equal(t, "docs", step.Done.Topic)
			return step.BatchEnd
		}
		require.EqualValues(t, 1, batchEnd())
		resume()
		c.eventually(func() bool { return batchEnd() == 3 }, "the whole window")
	})
}
