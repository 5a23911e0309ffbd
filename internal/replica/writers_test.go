package replica_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// The scheduler decides whether the change would pass the queued batches, so one try can miss that. The delays cover each
// millisecond of two writes to the disk.
func TestATopicBecomesAppendOnlyUnderLoad(t *testing.T) {
	t.Parallel()
	for delay := 20 * time.Millisecond; delay < 30*time.Millisecond; delay += time.Millisecond {
		testutil.Bubble(t, func(t *testing.T) { becomeAppendOnlyUnderLoad(t, delay) })
	}
}

func becomeAppendOnlyUnderLoad(t *testing.T, delay time.Duration) {
	c := newCluster(t, nil)
	c.onOpen = func(_ string, r *replica.Replica) { r.BeforeStoring(func() { time.Sleep(5 * time.Millisecond) }) }
	c.boot(1)
	defer c.close()
	r := c.leader().r
	require.NoError(t, r.CreateTopic(t.Context(), "audit", record.TopicConfig{}, 0))
	var change sync.WaitGroup
	change.Go(func() {
		time.Sleep(delay)
		assert.NoError(t, r.UpdateTopic(t.Context(), "audit", record.TopicConfig{AppendOnly: true}, record.SetsAppendOnly))
	})
	var pending []*replica.PendingBatch
	for range 200 {
		p, err := r.Submit(forTopic("audit", ""))
		require.NoError(t, err)
		pending = append(pending, p)
		time.Sleep(time.Millisecond)
	}
	change.Wait()
	for i, p := range pending {
		res, err := p.Result()
		require.NoError(t, err)
		require.NoError(t, res.Parts[0].Err, "a record in flight was refused")
		require.EqualValues(t, i, res.FirstOffset)
	}
	topic, err := r.Topics().Find("audit")
	require.NoError(t, err)
	require.Positive(t, topic.AppendOnlyFrom)
	require.Less(t, topic.AppendOnlyFrom, topic.Next)
}
