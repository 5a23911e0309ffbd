package export

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAFileHasExactlyThePinnedRecordsBelowAFloor(t *testing.T) {
	topic := Topic{Name: "t", First: 1, Floor: 9, Next: 10}
	queues := []Consumer{
		{Pages: []jobs.Page{{Rows: []jobs.Job{{Offset: 0, State: jobs.Dead}, {Offset: 2, State: jobs.Fresh, Link: 4}, {Offset: 8, State: jobs.Dead}}}}},
		{Pages: []jobs.Page{{Rows: []jobs.Job{{Offset: 3, State: jobs.Delayed}, {Offset: 6, State: jobs.Delayed}}}}},
	}
	queues[0].Topic, queues[1].Topic = "t", "t"
	require.EqualValues(t, 5, Records([]Topic{topic}, queues...))
	x, err := NewWriter(io.Discard, NewHeader(someCluster, []Topic{topic}))
	require.NoError(t, err)
	x.remaining[0] = newPendingTopic(topic, queues)
	batch := func(first record.Offset, count uint32) Batch { return Batch{"t", first, count, 1, make([]byte, count)} }
	require.ErrorContains(t, x.Batch(new(batch(2, 3))), "pin fewer")
	_, err = x.Select(batch(3, 7))
	require.ErrorIs(t, err, ErrGap)
	for i, b := range []Batch{batch(0, 5), {Topic: "t", FirstOffset: 5, Count: 2}, batch(8, 3)} {
		require.ErrorContains(t, x.End(), "are missing")
		written, err := x.Select(b)
		require.NoError(t, err)
		require.EqualValues(t, []int{2, 1, 2}[i], written)
	}
	require.NoError(t, x.End())
}
