package produce

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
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

// ../DESIGN.md X13.
func TestARecordOvertakesNoneThatMayShareItsPartition(t *testing.T) {
	for topics, parts := range map[string]int{
		"a a:1 a": 3, "a:1 a a:1": 3, "a a:0 a": 3, "a.dead a:0.dead a.dead": 3,
		"a:1 a:2 a:1": 2, "a ab:1 a": 2, "a a:1.dead a": 2,
	} {
		var b batch
		for topic := range strings.FieldsSeq(topics) {
			require.True(t, b.assign(&op{topic: topic}, true))
		}
		require.Len(t, b.parts, parts, topics)
	}
}

func TestAFullPartitionRefusesOnlyItsOwnUnaryCalls(t *testing.T) {
	full, err := proto.Marshal(apierr.Overloaded{Limit: "retain_size"}.GRPCStatus().Proto())
	require.NoError(t, err)
	a := newManualAppender(t, Config{})
	a.enqueueRecords(t, nil, nil, 2)
	first := a.queue.first().waiting.head
	second := first.next
	a.sendBatch()
	require.NoError(t, a.acknowledge(&nodev1.AppendResponse{Count: 2, Parts: []*nodev1.PartResult{{Error: full}}}, "a"))
	require.Equal(t, 2, a.queue.n)
	a.sendBatch()
	require.NoError(t, a.acknowledge(&nodev1.AppendResponse{FirstSequence: 2, Count: 2, Parts: []*nodev1.PartResult{{Error: full}, {}}}, "a"))
	require.Zero(t, a.queue.n)
	require.ErrorAs(t, first.err, new(apierr.Overloaded))
	require.NoError(t, second.err)
}
