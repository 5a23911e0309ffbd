package kafkaconf

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestANativeChangeOfTheSizeKeepsHowItCounts(t *testing.T) {
	require.False(t, Topic{Config: native{RetainSize: nativeSize(5)}}.CountsPacked())
	topic := altered(t, native{}, "retention.bytes=5;segment.ms=7").WithFactor(2)
	require.True(t, topic.CountsPacked())
	for size, want := range map[int64]bool{1 << 40: true, nativeSize(0): true, nativeSize(0) - 1: false, 0: false} {
		to := native{RetainSize: size}
		followed := Topic{to, FollowWithSize(topic.Pairs, topic.Config, to)}
		require.Equal(t, want, followed.CountsPacked(), size)
		require.Equal(t, 2, followed.Factor(3))
		requireSound(t, followed)
	}
}

func TestWhichTopicsHaveAnActiveSegment(t *testing.T) {
	const week = 7 * 24 * time.Hour
	for _, c := range []struct {
		from  native
		calls string
		want  ActiveSegment
	}{
		{native{}, "cleanup.policy=compact", ActiveSegment{1 << 30, week, forever}},
		{native{}, "cleanup.policy=compact,delete;segment.ms=100;max.compaction.lag.ms=50", ActiveSegment{1 << 30, 100 * time.Millisecond, 50 * time.Millisecond}},
		{native{Keys: newest}, "segment.bytes=2000000;segment.ms=" + maxLong, ActiveSegment{2_000_000, forever, forever}},
		{native{Keys: newest}, "flush.ms=1", ActiveSegment{}},
		{native{Keys: history}, "segment.ms=100", ActiveSegment{}},
	} {
		got, ok := altered(t, c.from, c.calls).ActiveSegment()
		require.Equal(t, c.want, got, c.calls)
		require.Equal(t, c.want != ActiveSegment{}, ok, c.calls)
	}
}
