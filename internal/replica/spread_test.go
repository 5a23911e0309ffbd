package replica_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

// spreadKeys writes the keys [from, to) to the bare name "k". 0 stands for no producer, or no request id.
func (c sizedCluster) spreadKeys(producer, id byte, from, to int) replica.PartResult {
	c.t.Helper()
	part := record.Part{Topic: "k", Key: record.Key{id}, Count: uint32(to - from)}
	for key := from; key < to; key++ {
		part.Records = record.AppendToBatch(part.Records, []byte(keyedRecord(strconv.Itoa(key), "v")))
	}
	r, err := c.leader().submitAndWait(replica.Batch{
		Sequence: replica.Sequence{Producer: [16]byte{producer}}, Parts: []record.Part{part}, Count: part.Count, Timestamp: time.Now().UnixNano(), Client: replica.Client{ReadsLocations: true},
	})
	require.NoError(c.t, err)
	require.NoError(c.t, r.Parts[0].Err)
	return r.Parts[0]
}

func TestARetryToABareNameOutlastsItsRecords(t *testing.T) {
	t.Parallel()
	for name, by := range map[string]struct{ producer, id byte }{"sequence": {1, 0}, "request id": {0, 1}} {
		t.Run(name, func(t *testing.T) {
			withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) { testSpreadRetry(t, c, by.producer, by.id) })
		})
	}
}

func testSpreadRetry(t *testing.T, c sizedCluster, producer, id byte) {
	c.create("k", record.TopicConfig{Keys: record.KeysNewest, Partitions: 3})
	rows := []string{"k", "k:1", "k:2"}
	r := c.leader().r
	c.spreadKeys(0, 0, 100, 120)
	first := c.spreadKeys(producer, id, 0, 60).Locations
	single := c.spreadKeys(0, 2, 60, 61).Locations
	retry := func() []record.Location {
		end := r.Topics().NextPosition()
		again := c.spreadKeys(producer, id, 0, 60)
		require.True(t, again.Duplicate)
		require.Len(t, again.Locations, len(first))
		require.Equal(t, single, c.spreadKeys(0, 2, 60, 61).Locations)
		require.Equal(t, end, r.Topics().NextPosition())
		return again.Locations
	}
	compact := func() {
		c.pack()
		for _, row := range rows {
			c.compactNow(row)
		}
	}
	requireGone := func(locations []record.Location) {
		for i, at := range locations {
			row := rows[at.Partition]
			require.Equal(t, first[i].Partition, at.Partition)
			require.Less(t, at.Offset, c.topic(row).Next)
			require.NotContains(t, c.leader().storedOffsets(row), at.Offset)
		}
	}
	require.Equal(t, first, retry(), "in the log")
	// The offset index outlasts the log, except on a node that joins later.
	last := r.Log().Last()
	c.eventually(func() bool {
		c.fill("other", 100)
		c.pack()
		return r.Log().First() > last
	}, "the entries have left the log")
	joiner := c.startBound(nodeID(2), testCluster)
	require.NoError(t, r.AddNonvoter(t.Context(), joiner.id))
	c.eventually(func() bool { return r.Promote(t.Context(), joiner.id) == nil }, "promoted")
	c.eventually(func() bool { return r.Transfer(t.Context(), joiner.id) == nil }, "transferred")
	c.eventually(func() bool { return c.leader() == joiner }, "the new node leads")
	r = joiner.r
	_, err := r.Log().BatchAt(20)
	require.Error(t, err)
	require.Equal(t, first, retry(), "packed")

	c.spreadKeys(0, 0, 0, 20)
	c.spreadKeys(0, 0, 40, 61)
	compact()
	requireGone(first[:20])
	require.Equal(t, first, retry(), "partly compacted")

	c.spreadKeys(0, 0, 0, 61)
	compact()
	requireGone(retry())

	for _, row := range rows {
		require.NoError(t, r.TrimTopic(t.Context(), row, 0, c.topic(row).Next))
	}
	time.Sleep(time.Minute)
	for _, at := range retry() {
		require.Less(t, at.Offset, c.topic(rows[at.Partition]).Next)
	}
	for _, at := range c.spreadKeys(0, 0, 0, 9).Locations {
		require.NotContains(t, retry(), at)
	}
}
