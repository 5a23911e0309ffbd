package mirror

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestNoClustersAgeDeletesTheJobsOfACopy(t *testing.T) {
	shortAge := func(c *config.Node) { c.Retain.Age = time.Second }
	a, b := newSite(t, shortAge), newSite(t, shortAge)
	must(a.Topic("in").Create(t.Context(), 0))
	must(a.queue().Ensure(t.Context(), nil))
	a.pinJobs()
	a.produce("in", 2)
	for b.copyOf("in").GetNext() < 7 {
		require.True(t, changeOnce(a, b))
	}
	require.Empty(t, b.copyOf("in").GetQueues(), "they come after the records")
	b.restart()
	require.Empty(t, mirrorOnce(a, b).Problems)
	must(newMirror(a, b).Promote(t.Context(), "", false))
	b.pack()
	b.requireDeliveries(5, 6)
	b.requirePinnedJobs(0, 3)
}
