package entry_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// A feature of format 4 must not hide the setting from the gate.
func TestTheSettingCompressionNeedsFormat5InEveryChange(t *testing.T) {
	zstd := record.TopicConfig{Compression: record.Zstd, AppendOnly: true}
	for _, c := range []entry.TopicChange{
		{Op: entry.Create, Config: zstd, AppendOnlyFrom: 5},
		{Op: entry.Create, Config: zstd, IsKafka: true},
		{Op: entry.Update, Fields: record.SetsCompression, IsKafka: true},
	} {
		require.Equal(t, entry.CompressionExtension, c.Extension())
	}
	require.Equal(t, entry.Format5, entry.RowExtension("a", zstd, "segment.ms=1\n").Format())
	require.Equal(t, entry.FormatExtended, entry.RowExtension("a", entry.EssentialConfig(zstd), "compression.type=zstd\n").Format())
}
