package admit

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func groupWithValue(size int, sent uint32) []record.Part {
	rec := protowire.AppendBytes(protowire.AppendTag(nil, record.FieldValue, protowire.BytesType), make([]byte, size))
	return []record.Part{{Count: 1, Records: record.AppendToBatch(nil, rec), Kafka: &record.KafkaBatch{SentBytes: sent}}}
}

func TestMaxMessageBytesRaisesAndLowersTheLimit(t *testing.T) {
	for _, c := range []struct {
		settings   record.KafkaSettings
		size       int
		isAccepted bool
	}{
		{"", 1_046_000, true},
		{"", 2 << 20, false},
		{"max.message.bytes=5000000\n", 2 << 20, true},
		{"max.message.bytes=1000\n", 2000, false},
	} {
		_, err := sizesFor(c.settings, record.MaxKafkaBatch, 0).measure(groupWithValue(c.size, uint32(c.size)))
		require.Equal(t, c.isAccepted, err == nil, "%q: %v", c.settings, err)
		require.Equal(t, !c.isAccepted, record.IsTooLarge(err))
	}
}

// The record would be large only because of the leader's headers, in a topic that has not asked for large records.
func TestTheHeadersOfAnAppendOnlyTopicMakeNoRecordLarge(t *testing.T) {
	group := groupWithValue(entry.MaxBatchBytes-20, 0)
	_, err := sizesFor("", record.MaxKafkaBatch, 0).measure(group)
	require.NoError(t, err)
	_, err = sizesFor("", record.MaxKafkaBatch, 80).measure(group)
	require.ErrorContains(t, err, "each record gains 80 bytes")
}
