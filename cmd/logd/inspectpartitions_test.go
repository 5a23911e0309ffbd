package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestDumpShowsWhereTheRecordsForABareNameWent(t *testing.T) {
	t.Parallel()
	type stored struct {
		row, key string
		offset   uint64
	}
	var want, got []stored
	dataDir := filepath.Join(t.TempDir(), "n1")
	runNode(t, dataDir, inspectedCluster, []string{}, func(r *replica.Replica) {
		require.NoError(t, r.CreateTopic(t.Context(), "t", record.TopicConfig{Partitions: 3}, 0))
		const keys = "abcdefghij"
		part := record.Part{Topic: "t", Count: uint32(len(keys))}
		for _, key := range []byte(keys) {
			part.Records = record.AppendToBatch(part.Records, []byte{0x2a, 1, key})
		}
		withID := part
		withID.Key = record.Key{1}
		p, err := r.Submit(replica.Batch{Parts: []record.Part{withID, withID, part}, Count: 3 * part.Count, Client: replica.Client{ReadsLocations: true}})
		require.NoError(t, err)
		res, err := p.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, res.Parts[0].Locations, res.Parts[1].Locations)
		for _, appended := range res.Parts[1:] {
			for i, at := range appended.Locations {
				want = append(want, stored{record.RowName("t", int(at.Partition)), keys[i : i+1], uint64(at.Offset)})
			}
		}
	})
	dump := logd(t, "", "inspect", "dump", "-records", "-format", "json", dataDir)
	require.Zero(t, dump.code, dump.stderr)
	var duplicates uint32
	for entries := json.NewDecoder(strings.NewReader(dump.stdout)); entries.More(); {
		var e inspect.Entry
		require.NoError(t, entries.Decode(&e))
		for _, b := range e.Batches {
			if b.Verdict == "duplicate" {
				require.Nil(t, b.Offset)
				duplicates += b.Count
				continue
			}
			require.EqualValues(t, len(got), *b.Position)
			for _, r := range b.Records {
				got = append(got, stored{b.Topic, r.Key.Text, r.Offset})
			}
		}
	}
	require.EqualValues(t, 10, duplicates)
	require.Len(t, got, 20)
	require.ElementsMatch(t, want, got)
}
