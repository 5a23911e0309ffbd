package produce_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
)

// A period in which the proxy holds records causes one event, however many produces and principals wait.
func TestAHoldIsOneEvent(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	log := events.New()
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.Events = log })
	since, held := p.Forwarder.Produces.Holding()
	require.Zero(t, since)
	require.Zero(t, held)

	var got []<-chan error
	for range 40 {
		got = append(got, forwardtest.ProduceAsync(t, p, "x"))
	}
	require.Eventually(t, func() bool {
		since, held := p.Forwarder.Produces.Holding()
		return since > 0 && held == 40
	}, 10*time.Second, time.Millisecond)
	require.Empty(t, log.Last(1))
	c.Lead("a")
	for _, g := range got {
		require.NoError(t, <-g)
	}
	require.Eventually(t, func() bool { return len(log.Last(9)) > 0 }, 10*time.Second, time.Millisecond)
	es := log.Last(9)
	require.Len(t, es, 1)
	require.Equal(t, "hold", es[0].Kind)
	require.EqualValues(t, 40, es[0].Count)
	require.Regexp(t, `^held 40 produces for [0-9.]+ m?s$`, es[0].Text)
	since, held = p.Forwarder.Produces.Holding()
	require.Zero(t, since)
	require.Zero(t, held)
	counts := p.Forwarder.Produces.Counts()
	require.Equal(t, p.Metric("held_records_total"), counts.Held)

	// Losing the leader while no client waits does not count as a hold.
	c.Lead("")
	c.Lead("a")
	require.NoError(t, <-forwardtest.ProduceAsync(t, p, "y"))
	require.Eventually(t, func() bool { since, _ := p.Forwarder.Produces.Holding(); return since == 0 }, 10*time.Second, time.Millisecond)
}
