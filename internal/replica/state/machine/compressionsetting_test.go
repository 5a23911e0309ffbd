package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

const zstdPair = "compression.type=zstd\n"

func kafkaCreation(name string, settings record.KafkaSettings) entry.TopicChange {
	return entry.TopicChange{Op: entry.Create, Name: name, Config: record.TopicConfig{Partitions: 2}, IsKafka: true, KafkaSettings: settings}
}

func TestKafkasCompressionAppliesFromFormat5On(t *testing.T) {
	plain := record.TopicConfig{Partitions: 2}
	compressed := record.TopicConfig{Partitions: 2, Compression: record.Zstd}
	d := newForPartitions(t)
	require.Equal(t, Accepted, d.applyChange(kafkaCreation("early", zstdPair)))
	require.Equal(t, Accepted, d.applyChange(kafkaCreation("other", "compression.type=lz4\n")))
	d.requireRows(plain, "early", "early:1")

	d.apply(entry.SetFormat(entry.Format5, highLimits))
	d.requireRows(compressed, "early", "early:1")
	d.requireRows(plain, "other", "other:1")

	// The leader has made these two entries before the switch.
	require.Equal(t, Accepted, d.applyChange(kafkaCreation("late", zstdPair)))
	d.requireRows(compressed, "late", "late:1")
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Update, Name: "other", IsKafka: true, KafkaSettings: zstdPair}))
	d.requireRows(compressed, "other", "other:1")

	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Update, Name: "early", Fields: record.SetsCompression}))
	d.requireRows(plain, "early", "early:1")
	require.Empty(t, d.topics.byName("early").KafkaSettings)
}

// Such a binding comes from a released mirror. It has only Kafka's setting.
func TestACopyFollowsKafkasCompression(t *testing.T) {
	const peer = "aaaaaaaa-0000-4000-8000-000000000001"
	d := newForPartitions(t)
	change := func(c entry.MirrorChange) {
		c.Peer = peer
		require.Equal(t, Accepted, d.apply(entry.ChangeMirror(c)).Change)
	}
	bind := func(settings record.KafkaSettings) {
		b := entry.Binding{Name: "t", SourceID: 7, Config: record.TopicConfig{Partitions: 2}, KafkaSettings: settings}
		change(entry.MirrorChange{Op: entry.Bind, Bindings: []entry.Binding{b}})
	}
	requireCopy := func(want record.Compression, settings record.KafkaSettings) {
		t.Helper()
		d.requireRows(record.TopicConfig{Partitions: 2, Compression: want}, "t", "t:1")
		require.Equal(t, settings, d.topics.byName("t").KafkaSettings)
	}
	change(entry.MirrorChange{Op: entry.Follow, Patterns: []string{"t"}})
	bind(zstdPair)
	requireCopy(record.NoCompression, zstdPair)
	d.apply(entry.SetFormat(entry.Format5, highLimits))
	requireCopy(record.Zstd, zstdPair)
	bind("")
	requireCopy(record.NoCompression, "")
	bind(zstdPair)
	requireCopy(record.Zstd, zstdPair)

	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Update, Name: "t", Fields: record.SetsCompression}))
	bind(zstdPair)
	requireCopy(record.NoCompression, "") // a setting of the copy stays until the source changes its own
}
