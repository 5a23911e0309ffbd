package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestAReaderCountsDuringItsCallAndSomeTimeAfter(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var r Readers
		require.False(t, r.begin("/node.v1.Node/WatchCluster"))
		require.False(t, r.begin("/log.v1.Log/Produce"))
		require.False(t, r.HasAny())

		require.True(t, r.begin("/node.v1.Node/FetchTopicStream"))
		time.Sleep(time.Hour)
		require.True(t, r.HasAny())
		countsFor := func(d time.Duration) {
			time.Sleep(d - time.Nanosecond)
			require.True(t, r.HasAny())
			time.Sleep(time.Nanosecond)
			require.False(t, r.HasAny())
		}
		r.endStream()
		countsFor(streamLinger)

		require.True(t, r.begin("/node.v1.Node/FetchTopic"))
		r.endUnary()
		require.True(t, r.begin("/node.v1.Node/FetchTopicStream"))
		r.endStream()
		countsFor(unaryLinger)
	})
}
