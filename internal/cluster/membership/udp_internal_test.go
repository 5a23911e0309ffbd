package membership

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// startUDPWatch runs watchUDP for a member without a network that knows those others. It needs virtual time.
// silentLater lets more than udpSilenceLimit pass, and returns the gauge.
func startUDPWatch(t *testing.T, others ...Member) (g *Gossip, out *testutil.Log, silentLater func() float64) {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	m, err := newMetrics(reg)
	require.NoError(t, err)
	out = new(testutil.Log)
	g = &Gossip{id: "n1", log: hclog.New(&hclog.LoggerOptions{Output: out}), metrics: m, transport: &transport{created: time.Now()}}
	g.view.Store(&view{members: append([]Member{{ID: g.id, State: Alive}}, others...)})
	var wg sync.WaitGroup
	wg.Go(func() { g.watchUDP(t.Context()) })
	t.Cleanup(wg.Wait)
	return g, out, func() float64 {
		time.Sleep(2 * udpSilenceLimit)
		return testutil.Metric(t, reg, "logd_gossip_udp_silent")
	}
}

// A member that is alone expects no packets.
func TestALoneMemberReportsNoUDPSilence(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		_, out, silentLater := startUDPWatch(t)
		require.Zero(t, silentLater())
		require.Empty(t, out.String())
	})
}

func TestLosingTheLastPeerDoesNotReportThatUDPWorks(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g, out, silentLater := startUDPWatch(t, Member{ID: "n2", State: Alive})
		require.EqualValues(t, 1, silentLater())
		g.view.Store(&view{members: []Member{{ID: g.id, State: Alive}, {ID: "n2", State: Failed}}})
		require.Zero(t, silentLater())
		require.Empty(t, out.With("over UDP again"))

		g.transport.lastPacket.Store(int64(time.Since(g.transport.created)))
		require.Zero(t, silentLater())
		require.Len(t, out.With("over UDP again"), 1)
	})
}
