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

// Until the switch, a node of the last release may have to read every record, and an operator may go back to it.
func TestMaxMessageBytesHasNoEffectInFormat4(t *testing.T) {
	for _, c := range []struct {
		settings             record.KafkaSettings
		size                 int
		inFormat4, inFormat5 bool // whether it is accepted
	}{
		{"", 1_046_000, false, true},
		{"max.message.bytes=5000000\n", 2 << 20, false, true},
		{"max.message.bytes=1000\n", 2000, true, false},
	} {
		for format, isAccepted := range map[int]bool{entry.FormatExtended: c.inFormat4, entry.Format5: c.inFormat5} {
			_, err := sizesFor(c.settings, format, record.MaxKafkaBatch, 0).measure(groupWithValue(c.size, uint32(c.size)))
			require.Equal(t, isAccepted, err == nil, "%q in format %d: %v", c.settings, format, err)
			require.Equal(t, !isAccepted, record.IsTooLarge(err))
		}
	}
}

func TestALoweredLimitHoldsForAProxyThatDoesNotSayTheSentSize(t *testing.T) {
	sizes := sizesFor("max.message.bytes=1000\n", entry.Format5, record.MaxKafkaBatch, 0)
	_, err := sizes.measure(groupWithValue(2000, 0))
	require.ErrorContains(t, err, "max.message.bytes of 1000")
	_, err = sizes.measure(groupWithValue(900, 0))
	require.NoError(t, err)
}

// The record would be large only because of the leader's headers, in a topic that has not asked for large records.
func TestTheHeadersOfAnAppendOnlyTopicMakeNoRecordLarge(t *testing.T) {
	group := groupWithValue(entry.MaxBatchBytes-20, 0)
	_, err := sizesFor("", entry.Format5, record.MaxKafkaBatch, 0).measure(group)
	require.NoError(t, err)
	_, err = sizesFor("", entry.Format5, record.MaxKafkaBatch, 80).measure(group)
	require.ErrorContains(t, err, "each record gains 80 bytes")
}
