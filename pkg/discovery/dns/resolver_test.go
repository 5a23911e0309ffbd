package dns_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/discoverytest"
	"github.com/logd-io/logd/internal/testutil/dnstest"
	"github.com/logd-io/logd/pkg/discovery/dns"
)

const bound = 30 * time.Second // for a machine that hangs; not a claim about speed

// The source handles the responses and errors that Go's own resolver returns from a server.
func TestWithTheStandardResolver(t *testing.T) {
	s := dnstest.New(t)
	src, err := dns.New(dns.Config{Name: "logd.test.", Port: 8400, Interval: 10 * time.Millisecond, Resolver: s.Resolver()})
	require.NoError(t, err)
	next := discoverytest.Follow(t, src, bound)
	awaitMoreQueries := func() {
		t.Helper()
		n := s.Asked() + 4 // A and AAAA, for the current lookup and for the next
		testutil.Eventually(t, bound, func() error {
			if s.Asked() < n {
				return context.DeadlineExceeded
			}
			return nil
		})
	}

	awaitMoreQueries() // NXDOMAIN
	s.Set("logd.test.", "10.0.0.2", "10.0.0.1", "fd00::1")
	require.Equal(t, nodes("10.0.0.1:8400", "10.0.0.2:8400", "[fd00::1]:8400"), next())
	for _, fail := range []func(){func() { s.Fail(true) }, func() { s.Fail(false); s.Set("logd.test.") }} {
		fail()
		awaitMoreQueries()
	}
	s.Set("logd.test.", "10.0.0.3")
	require.Equal(t, nodes("10.0.0.3:8400"), next()) // the source sent no set during the failures
}

func TestSRVWithTheStandardResolver(t *testing.T) {
	s := dnstest.New(t)
	s.SetSRV("_rpc._tcp.logd.test.", dnstest.SRV{Host: "logd-1.logd.test.", Port: 8401}, dnstest.SRV{Host: "logd-0.logd.test.", Port: 8400})
	src, err := dns.New(dns.Config{Name: "_rpc._tcp.logd.test.", SRV: true, Resolver: s.Resolver()})
	require.NoError(t, err)
	next := discoverytest.Follow(t, src, bound)
	require.Equal(t, nodes("logd-0.logd.test:8400", "logd-1.logd.test:8401"), next())
}

// The first of two nameservers is gone. The source finds the nodes through the second.
func TestWithASilentNameserver(t *testing.T) {
	s := dnstest.New(t)
	s.Set("logd.test.", "10.0.0.1")
	s.Lose(true)
	src, err := dns.New(dns.Config{Name: "logd.test.", Port: 8400, Resolver: &lookup.Resolver{Nameserver: s.Dial}})
	require.NoError(t, err)
	next := discoverytest.Follow(t, src, bound)
	require.Equal(t, nodes("10.0.0.1:8400"), next())
}
