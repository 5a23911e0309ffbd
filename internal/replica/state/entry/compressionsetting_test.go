package entry_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// A feature of format 4 must not hide the setting.
func TestTheSettingCompressionNeedsFormat5InEveryChange(t *testing.T) {
	zstd := record.TopicConfig{Compression: record.Zstd, AppendOnly: true}
	for _, c := range []entry.TopicChange{
		{Op: entry.Create, Config: zstd, AppendOnlyFrom: 5},
		{Op: entry.Create, Config: zstd, IsKafka: true},
		{Op: entry.Update, Fields: record.SetsCompression, IsKafka: true},
	} {
		require.Equal(t, entry.Format5, entry.Control{Topic: &c}.NeededFormat())
	}
	require.Equal(t, entry.Format5, entry.TopicFormat("a", zstd, "segment.ms=1\n"))
	require.Equal(t, entry.FormatExtended, entry.TopicFormat("a", record.TopicConfig{}, "compression.type=zstd\n"))
}
