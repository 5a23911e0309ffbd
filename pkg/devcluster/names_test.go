package devcluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/dnstest"
	"github.com/logd-io/logd/pkg/devcluster"
)

// Nodes that advertise host names elect a leader, and the proxy finds it, while no nameserver responds.
func TestFailoverWorksWhileNoNameserverResponds(t *testing.T) {
	t.Parallel()
	s := dnstest.New(t)
	c := start(t, devcluster.Options{
		Nameserver: s.Dial,
		Configure: func(conf *config.Node) {
			conf.AdvertiseAddr = conf.Name + ".test"
			s.Set(conf.AdvertiseAddr+".", conf.BindAddr)
		},
	})
	first := leader(t, c)
	naive := proxyClient(t, c)
	produce(t, naive, 3)

	s.Mute(true)
	began := time.Now()
	require.NoError(t, first.Kill())
	testutil.Eventually(t, timeout, func() error {
		if l := c.Leader(); l == nil || l == first {
			return errors.New("no new leader")
		}
		return nil
	})
	t.Logf("a new leader after %s", time.Since(began).Round(time.Millisecond))
	require.Equal(t, []uint64{3, 4, 5}, produce(t, naive, 3))
	t.Logf("a produce after %s", time.Since(began).Round(time.Millisecond))

	// All connections are lost, those of the proxy too, and made again.
	for _, n := range c.Nodes() {
		n.Partition()
	}
	for _, n := range c.Nodes() {
		n.Heal()
	}
	require.Equal(t, []uint64{6, 7, 8}, produce(t, naive, 3))
}
