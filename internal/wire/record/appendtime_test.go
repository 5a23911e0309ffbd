package record_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestTheLeadersTimeReplacesOnlyTheTimestamp(t *testing.T) {
	now := time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	for _, own := range []int64{0, 1, -5, now - 1} {
		for _, size := range []int{0, 110, 16_370, 1_000_000} {
			sent := &logv1.Record{Key: []byte("k"), Value: make([]byte, size), Timestamp: own, Headers: []*logv1.Header{{Key: "h"}}}
			encoded, err := proto.Marshal(sent)
			require.NoError(t, err)
			stored, err := record.Store(encoded, record.MaxBytes, now)
			require.NoError(t, err)
			rec, _, _ := record.Cut(stored)

			batch := record.AppendWithTime(nil, rec, now)
			require.LessOrEqual(t, len(batch), len(encoded)+record.Overhead)
			require.NoError(t, record.CheckBatch(batch, 1))
			rec, _, _ = record.Cut(batch)
			require.Equal(t, now, record.TimestampField(rec))
			got := new(logv1.Record)
			require.NoError(t, proto.Unmarshal(rec, got))
			sent.Timestamp = now
			require.True(t, proto.Equal(sent, got), "timestamp %d, %d bytes", own, size)
		}
	}
	tombstone, _, _ := record.Cut(record.AppendWithTime(nil, record.Tombstone([]byte("k"), 5), now))
	require.True(t, record.IsTombstone(tombstone))
}
