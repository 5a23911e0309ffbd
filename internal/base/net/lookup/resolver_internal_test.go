package lookup

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/logd-io/logd/internal/testutil/dnstest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Go's own resolver asks the next nameserver after five seconds.
func TestASilentNameserverIsNotWaitedFor(t *testing.T) {
	s := dnstest.New(t)
	s.Set("node1.test.", "10.0.0.1")
	s.SetSRV("_rpc._tcp.test.", dnstest.SRV{Host: "node1.test.", Port: 8400})
	s.Lose(true)
	r := &Resolver{Nameserver: s.Dial, timeout: 20 * time.Millisecond}
	began := time.Now()
	addrs, err := r.LookupNetIP(t.Context(), "ip", "node1.test.")
	require.NoError(t, err)
	require.Equal(t, []netip.Addr{netip.MustParseAddr("10.0.0.1")}, addrs)
	hosts, err := r.LookupHost(t.Context(), "node1.test.")
	require.NoError(t, err)
	require.Equal(t, []string{"10.0.0.1"}, hosts)
	_, records, err := r.LookupSRV(t.Context(), "", "", "_rpc._tcp.test.")
	require.NoError(t, err)
	require.Equal(t, []*net.SRV{{Target: "node1.test.", Port: 8400}}, records)
	require.Less(t, time.Since(began), 5*time.Second)
}

func TestASlowNameserverIsGivenMoreTime(t *testing.T) {
	s := dnstest.New(t)
	s.Set("node1.test.", "10.0.0.1")
	s.Mute(true)
	unmute := time.AfterFunc(200*time.Millisecond, func() { s.Mute(false) }) // several rounds later
	defer unmute.Stop()
	r := &Resolver{Nameserver: s.Dial, timeout: time.Millisecond}
	addrs, err := r.LookupNetIP(t.Context(), "ip", "node1.test.")
	require.NoError(t, err)
	require.Len(t, addrs, 1)
}

func TestALookupEndsWithItsContext(t *testing.T) {
	s := dnstest.New(t)
	s.Mute(true)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	began := time.Now()
	_, err := new(Resolver{Nameserver: s.Dial}).LookupNetIP(ctx, "ip", "node1.test.")
	require.Error(t, err)
	require.Less(t, time.Since(began), 5*time.Second) // TestMain also checks that no goroutine is left
}

func TestAnUnknownNameIsReportedAtOnce(t *testing.T) {
	s := dnstest.New(t)
	_, err := new(Resolver{Nameserver: s.Dial}).LookupNetIP(t.Context(), "ip", "node1.test.")
	var dns *net.DNSError
	require.ErrorAs(t, err, &dns)
	require.True(t, dns.IsNotFound)
	require.LessOrEqual(t, s.Asked(), 2) // A and AAAA, once

	s.Lose(true)
	began := time.Now()
	_, err = new(Resolver{Nameserver: s.Dial, timeout: 20 * time.Millisecond}).LookupNetIP(t.Context(), "ip", "node1.test.")
	require.ErrorAs(t, err, &dns)
	require.True(t, dns.IsNotFound)
	require.Less(t, time.Since(began), 5*time.Second)
}
