package kafkaconf

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

const month = 30 * 24 * time.Hour

// alteredUnder applies calls that are separated by |.
func alteredUnder(t *testing.T, c Cluster, from native, calls string) Topic {
	topic := Topic{Config: from}
	for call := range strings.SplitSeq(calls, "|") {
		to, err := topic.Alter(editsOf(call))
		require.NoError(t, err, calls)
		topic = to.Under(c, topic, editsOf(call))
	}
	return topic
}

func TestATopicThatLeavesTheClustersLimitsInheritsItsAge(t *testing.T) {
	aged, sized, both := Cluster{Age: month}, Cluster{Size: 9}, Cluster{month, 9}
	for _, c := range []struct {
		cluster Cluster
		from    native
		calls   string
		want    time.Duration
	}{
		{aged, native{}, "retention.bytes=5", month},
		{aged, native{}, "cleanup.policy=compact,delete", month},
		{aged, native{}, "cleanup.policy=compact", 0},
		{aged, native{}, "segment.ms=5", 0},
		{aged, native{}, "retention.bytes=5;retention.ms=-1", forever},
		{aged, native{}, "retention.bytes=5;retention.ms=-1|retention.ms", month},
		{aged, native{}, "retention.bytes=5|segment.ms=5|retention.bytes=6", month},
		{aged, native{}, "retention.bytes=5|retention.bytes", 0},
		{aged, native{}, "retention.bytes=5|retention.bytes=-1", 0},
		{aged, native{}, "retention.bytes=5|cleanup.policy=compact", 0},
		{aged, native{}, "cleanup.policy=compact|cleanup.policy=compact,delete", 0},
		{aged, native{RetainSize: 7}, "retention.bytes=5", 0},
		{aged, native{Keys: history}, "retention.bytes=5", 0},
		{aged, native{RetainAge: time.Hour}, "retention.bytes=5", time.Hour},
		{sized, native{}, "retention.bytes=5", 0},
		{sized, native{}, "retention.bytes=-1", forever},
		{sized, native{}, "retention.bytes", 0},
		{both, native{}, "retention.bytes=-1", month},
		{both, native{}, "retention.bytes=-1|segment.ms=5", month},
		{both, native{}, "retention.bytes=-1;retention.ms=5000|retention.ms", month},
	} {
		require.Equal(t, c.want, alteredUnder(t, c.cluster, c.from, c.calls).Config.RetainAge, "%+v", c)
	}
}

// Declarative tools plan an update for each setting that a topic has and they have not declared.
func TestAnInheritedAgeIsDescribedAsADefault(t *testing.T) {
	c := Cluster{Age: month}
	require.Contains(t, alteredUnder(t, c, native{}, "retention.bytes=5").Describe(month, c), Setting{retentionMs, "2592000000", typeLong, false})
	require.Contains(t, Topic{Config: native{RetainAge: month}}.Describe(month, c), Setting{retentionMs, "2592000000", typeLong, true})
}

func TestNoSizeLimitFromBeforeTheClusterHadOneProtectsNothing(t *testing.T) {
	c := Cluster{Size: 9}
	topic := alteredUnder(t, Cluster{}, native{}, "retention.bytes=-1")
	require.Equal(t, topic, topic.Under(c, topic, editsOf("segment.ms=1")))
	require.Contains(t, topic.Describe(0, c), Setting{retentionBytes, "9", typeLong, false})
	exempt := topic.Under(c, topic, editsOf("retention.bytes=-1"))
	require.Contains(t, exempt.Describe(forever, c), Setting{retentionBytes, "-1", typeLong, true})
}

func TestAnAgeCountsAsInheritedUntilSomeoneSetsOne(t *testing.T) {
	c := Cluster{Age: month}
	for calls, want := range map[string]bool{
		"retention.bytes=5":                              true,
		"retention.bytes=5|segment.ms=5":                 true,
		"retention.bytes=5|retention.ms=2592000000":      false,
		"retention.bytes=5;retention.ms=5000":            false,
		"retention.bytes=5;retention.ms=-1|retention.ms": true,
		"retention.bytes=5|retention.bytes":              false,
	} {
		require.Equal(t, want, alteredUnder(t, c, native{}, calls).InheritsAge(), calls)
	}
	require.False(t, alteredUnder(t, c, native{RetainAge: time.Hour}, "retention.bytes=5").InheritsAge())

	topic := alteredUnder(t, c, native{}, "retention.bytes=5").WithFactor(2)
	edits := editsOf("segment.ms=5")
	altered, err := topic.Alter(edits)
	require.NoError(t, err)
	altered = altered.Under(Cluster{Age: time.Hour}, topic, edits)
	require.True(t, altered.InheritsAge(), "the cluster's age has changed since")
	require.Equal(t, 2, altered.Factor(1))
	for format, want := range map[int]bool{entry.Format5: false, entry.Format6: true} {
		require.Equal(t, want, Topic{topic.Config, topic.ForCopy(topic.Config, format, false)}.InheritsAge(), "format %d", format)
	}
}
