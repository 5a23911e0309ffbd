package proxy

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/observe/series"
)

func TestOnlyClientsOnOtherMachinesHaveTimeouts(t *testing.T) {
	var log bytes.Buffer
	closed := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "closed_total"}, []string{"limit"})
	p := &Proxy{cfg: config.DefaultProxy(), log: hclog.New(&hclog.LoggerOptions{Output: &log}), bounds: &bounds{calls: &admission{m: &metrics{refusedConns: closed}}}}
	for _, local := range []net.Addr{new(net.UnixAddr), &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}, &net.TCPAddr{IP: net.IPv6loopback}} {
		require.Zero(t, p.patienceFor(local).Timeout)
		require.True(t, p.patienceFor(local).AcceptsPings)
	}
	remote := p.patienceFor(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)})
	require.Equal(t, 24*time.Hour, remote.Timeout)
	require.False(t, remote.AcceptsPings)
	remote.OnCut(time.Hour, false)
	require.Regexp(t, "192.0.2.1.*limits.stall_timeout", log.String())
	require.EqualValues(t, 1, series.Sum(closed))
}
