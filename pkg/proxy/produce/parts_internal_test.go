package produce

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/record"
)

func TestAMalformedResponseAcknowledgesNoPart(t *testing.T) {
	a := newManualAppender(t, Config{})
	a.enqueueRecords(t, nil, nil, 1)
	a.sendBatch()
	for _, parts := range [][]*nodev1.PartResult{nil, {{}, {}}, {{Error: []byte{0xff}}}, {{Error: []byte{0x08, 0}}}} {
		require.Error(t, a.acknowledge(&nodev1.AppendResponse{Count: 1, Parts: parts}, "a"))
	}
	require.NoError(t, a.acknowledge(&nodev1.AppendResponse{Count: 1, Parts: []*nodev1.PartResult{{}}}, "a"))
}

// A client's tiny records for many topics take few bytes, but must not use up all parts of a batch. (../DESIGN.md X17)
func TestPartsAreSharedEvenly(t *testing.T) {
	a := newManualAppender(t, Config{})
	for _, from := range []addr{newAddr(), newAddr()} {
		for range 100 {
			require.NoError(t, a.enqueue(&op{topic: strconv.Itoa(a.queue.n), size: opCost}, from))
		}
	}
	got := a.sendBatch()
	require.Len(t, got, 2)
	for _, n := range got {
		require.Equal(t, record.MaxParts/2, n)
	}
}

func TestAGateRemembersABoundedNumberOfTopics(t *testing.T) {
	var g gate
	for i := range maxSeenTopics {
		require.True(t, g.pass(&op{topic: strconv.Itoa(i)}))
	}
	require.True(t, g.pass(&op{topic: "0"}), "the record waits for the first record of the previous topic")
	require.False(t, g.pass(&op{topic: "1"}))
	require.True(t, g.pass(&op{topic: "more"}))
	require.Len(t, g.seenTopics, 1)
}
