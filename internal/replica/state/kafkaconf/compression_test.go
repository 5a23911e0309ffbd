package kafkaconf

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

var compressed = native{Compression: record.Zstd}

// requireCompressionShown checks that Kafka's clients see zstd just if the topic is compressed.
func requireCompressionShown(t *testing.T, topic Topic) {
	isShown := slices.Contains(topic.Describe(0, Cluster{}), Setting{Name: compressionType, Value: zstd, Type: typeString, IsOwn: true})
	require.Equal(t, topic.Config.Compression == record.Zstd, isShown, topic)
}

func TestOnlyZstdMeansCompression(t *testing.T) {
	for calls, c := range map[string]struct{ from, want native }{
		"compression.type=zstd":                  {want: compressed},
		"compression.type=lz4":                   {},
		"compression.type=producer":              {from: compressed},
		"compression.type":                       {from: compressed},
		"compression.zstd.level=5":               {from: compressed, want: compressed},
		"compression.type=zstd|compression.type": {},
	} {
		topic := altered(t, c.from, calls)
		require.Equal(t, c.want, topic.Config, calls)
		requireCompressionShown(t, topic)
	}
}

func TestAReplacementResetsOnlyTheCompressionThatKafkasClientsHaveSet(t *testing.T) {
	for want, from := range map[native]Topic{{}: altered(t, native{}, "compression.type=zstd"), compressed: {Config: compressed}} {
		got, err := from.Replace(editsOf("segment.ms=7"))
		require.NoError(t, err)
		require.Equal(t, Topic{want, "segment.ms=7\n"}, got)
	}
}

// Released nodes keep the pair, and all nodes of a cluster in format 4 must agree with them.
func TestFormat4KeepsThePairWithoutItsNativeSetting(t *testing.T) {
	const stored = "compression.type=zstd\n"
	require.EqualValues(t, stored, Follow(stored, native{}, native{RetainSize: 5}))
	got, err := Topic{Pairs: stored}.Alter(editsOf("segment.ms=7"))
	require.NoError(t, err)
	require.Equal(t, Topic{Pairs: stored + "segment.ms=7\n"}, got)
	require.Equal(t, compressed, AdoptCompression(native{}, stored))
	require.Zero(t, AdoptCompression(native{}, "compression.type=gzip\n"))
}
