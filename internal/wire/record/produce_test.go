package record_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

// Joining a record that arrives in very many pieces does not cost an allocation for each piece.
func TestRecordInManyPieces(t *testing.T) {
	req := bytes.Repeat([]byte{1<<3 | 2, 2, 1<<3 | 2, 0}, 100_000)
	rec, err := record.OfRequest(req)
	require.NoError(t, err)
	require.Len(t, rec, 200_000)
	require.Less(t, testing.AllocsPerRun(1, func() { _, _ = record.OfRequest(req) }), 100.0)
	require.Equal(t, byte(1<<3|2), req[4], "the request is unchanged")
}
