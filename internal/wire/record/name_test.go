package record_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestNamesFollowKafka(t *testing.T) {
	longest := strings.Repeat("x", record.MaxTopicName)
	for _, name := range []string{"__debezium-heartbeat.shop", "...", "-", longest, longest + ":999", longest + ".dead", "a:0", "a:1.dead.dead"} {
		require.NoError(t, record.CheckTopic(name))
	}
	for _, name := range []string{".", "..", "..:1", longest + "x", longest + ":1.dead", ":1", "a:", "a:01", "a:+1", "a:-1", "a:1000", "a:1:2", "a:1.x", "a.dead:1"} {
		require.Error(t, record.CheckTopic(name), name)
	}
	for name, want := range map[string]string{"a": "a", "a:0": "a", "a:0.dead": "a.dead", "a.dead:0": "a.dead", "a:7.dead": "a:7.dead"} {
		row, namesPartition := record.ResolveTopic(name)
		require.Equal(t, want, row)
		require.Equal(t, name != "a", namesPartition)
	}
	require.Equal(t, "my:20group:3a:2a", record.GroupCursor("my group:*"))
	require.Error(t, record.CheckCursor("a:61"), "a cursor has one spelling")
}

// requireNameRoundTrips checks text as the name of a group, and as that of a topic.
func requireNameRoundTrips(t *testing.T, text string) {
	cursor := record.GroupCursor(text)
	require.Equal(t, text, record.GroupOfCursor(cursor))
	require.Equal(t, text != "" && len(cursor) <= record.MaxStoredName, record.CheckCursor(cursor) == nil, cursor)
	if record.CheckTopic(text) != nil {
		return
	}
	row, _ := record.ResolveTopic(text)
	require.NoError(t, record.CheckTopic(row))
	base, partition, _ := record.SplitPartition(text)
	require.Equal(t, row, record.RowName(base, partition))
	again, namesPartition := record.ResolveTopic(record.PartitionName(base, partition))
	require.True(t, namesPartition)
	require.Equal(t, row, again)
}

func TestRandomNamesRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", ".", ":", "0", "12", ".dead", "\xff", " "}
	for range 20_000 {
		var name strings.Builder
		for range rng.IntN(6) {
			name.WriteString(pieces[rng.IntN(len(pieces))])
		}
		requireNameRoundTrips(t, name.String())
	}
}

func FuzzNames(f *testing.F) {
	f.Add("orders:1.dead")
	f.Fuzz(requireNameRoundTrips)
}
