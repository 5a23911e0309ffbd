package produce

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// X15
func TestBatchesGrowOnlyWhileTheLeaderIsQuick(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		a := newManualAppender(t, Config{})
		heavy := newAddr()
		roundTrip := func(took time.Duration) (kib int) {
			a.enqueueRecords(t, heavy, nil, 2000-a.queue.n)
			require.NotNil(t, a.sendBatch())
			b := a.inflight[0]
			require.LessOrEqual(t, b.bytes+int(b.count)*a.recordGrowth, record.MaxProduceBatch)
			r := &nodev1.AppendResponse{FirstSequence: b.first, Count: b.count}
			for _, p := range b.parts {
				require.LessOrEqual(t, p.size, sharedPartBytes)
				r.Parts = append(r.Parts, new(nodev1.PartResult))
			}
			time.Sleep(took)
			require.NoError(t, a.acknowledge(r, "n"))
			return b.bytes >> 10
		}
		const quick, slow = 20 * time.Millisecond, 4 * time.Second
		a.noteHeader(nil)
		require.Equal(t, 255, roundTrip(slow))
		require.Equal(t, 255, roundTrip(quick))
		require.Equal(t, 510, roundTrip(quick))
		require.Greater(t, roundTrip(slow), 900)
		require.Equal(t, 255, roundTrip(quick))
		a.enqueueRecords(t, newAddr(), nil, 1)
		require.Equal(t, 63, roundTrip(quick), "beside a light client")
	})
}
