package machine

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// One request id for many new topics leaves rows in the head that differ only in their first bytes.
func TestReadClusterAfterARequestToManyTopics(t *testing.T) {
	const cluster = "00000000-0000-4000-8000-000000000000"
	b := entry.Batch{Count: 20}
	for i := range b.Count {
		b.Parts = append(b.Parts, record.Part{Topic: fmt.Sprint("t", i), Count: 1, Records: []byte{0}, Joined: i > 0})
		b.Digests = append(b.Digests, i+1)
	}
	b.Parts[0].Key = record.Key([]byte("0123456789abcdef"))
	m := New()
	for _, data := range [][]byte{
		entry.BindCluster(cluster),
		entry.SetFormat(entry.FormatTables, entry.Limits{Max: 99, RequestIDs: 99}),
		entry.AppendParts(entry.BeginData(nil, 1), &b),
	} {
		_, err := m.Apply(m.Applied+1, 1, false, data, new(Result))
		require.NoError(t, err)
		got, err := ReadCluster(bytes.NewReader(m.Encode()))
		require.NoError(t, err)
		require.Equal(t, cluster, got)
	}
	require.EqualValues(t, b.Count, m.Next)
}
