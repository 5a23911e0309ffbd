package kafkaconf

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestOnlyAGivenValueGuards(t *testing.T) {
	for settings, want := range map[record.KafkaSettings]Guards{
		"":                                    NoGuards,
		"message.timestamp.after.max.ms=x\n":  NoGuards,
		"message.timestamp.after.max.ms=-1\n": NoGuards,
		"message.timestamp.after.max.ms=0\n":  {math.MaxInt64, 0, defaultDecompressedBytes},
		"max.decompressed.message.bytes=9\nmessage.timestamp.before.max.ms=5\n": {5, math.MaxInt64, 9},
		"message.timestamp.before.max.ms=5\n" + record.AppendTimeSetting:        NoGuards,
	} {
		require.Equal(t, want, GuardsOf(settings), "%q", settings)
	}
}

func TestWritingADescriptionBackRestrictsNothing(t *testing.T) {
	var edits []Edit
	for _, s := range (Topic{}).Describe(0, Cluster{}) {
		edits = append(edits, Edit{Name: s.Name, Value: s.Value})
	}
	topic, err := Topic{}.Alter(edits)
	require.NoError(t, err)
	require.Equal(t, NoGuards, GuardsOf(topic.Pairs))
	require.Equal(t, SizeLimitsOf(""), SizeLimitsOf(topic.Pairs))
}

func TestKafkasDefaultOfAnHourAppliesIfATopicWasGivenIt(t *testing.T) {
	topic := altered(t, native{}, "message.timestamp.after.max.ms=3600000;max.message.bytes=2000000;segment.ms=5")
	require.NotEqual(t, NoGuards, GuardsOf(topic.Pairs))
	require.NotEqual(t, SizeLimitsOf(""), SizeLimitsOf(topic.Pairs))
}

func TestOnlyFormat5KeepsLogAppendTime(t *testing.T) {
	topic := altered(t, native{}, "message.timestamp.type= LogAppendTime;segment.ms=5")
	require.True(t, topic.Pairs.HasAppendTime())
	require.EqualValues(t, "segment.ms=5\n", Follow(topic.Pairs, native{}, native{}))
	require.Equal(t, topic.Pairs, FollowWithAppendTime(topic.WithFactor(2).Pairs, native{}, native{}))
	require.Equal(t, topic.WithFactor(2).Pairs, FollowWithFactor(topic.WithFactor(2).Pairs, native{}, native{}))
}
