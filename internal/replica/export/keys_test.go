package export

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestOnlyATopicWithKeysHasHolesAndTombstones(t *testing.T) {
	const cluster = "11111111-0000-4000-8000-000000000001"
	hole := Batch{Topic: "k", Count: 7}
	tombstone := Batch{Topic: "k", Count: 1, Records: record.AppendToBatch(nil, record.Tombstone([]byte("x"), 1))}
	w, err := NewWriter(io.Discard, NewHeader(cluster, []Topic{{Name: "k", Next: 8}}))
	require.NoError(t, err)
	require.Error(t, w.Batch(&hole))
	require.ErrorContains(t, w.Batch(&tombstone), "no keys")

	cursor := Consumer{Progress: entry.Progress{Consumer: record.Consumer{Topic: "k", Name: "c"}, Next: 2, Clean: 6}}
	h := NewHeader(cluster, []Topic{{Name: "k", Next: 8, Config: record.TopicConfig{Keys: record.KeysNewest}, Clean: 5, Horizon: 4}}, cursor)
	var file bytes.Buffer
	w, err = NewWriter(&file, h)
	require.NoError(t, err)
	tombstone.FirstOffset = 7
	require.NoError(t, w.Batch(&hole))
	require.NoError(t, w.Batch(&tombstone))
	require.NoError(t, w.End())
	got, records, err := Check(&file)
	require.NoError(t, err)
	require.Equal(t, h, got)
	require.EqualValues(t, 1, records)
	require.EqualValues(t, 5, got.Consumers[0].Clean, "no cursor is cleaner than the file's records")
}
