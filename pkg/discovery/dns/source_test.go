package dns_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/discoverytest"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/dns"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

var _ dns.Resolver = (*net.Resolver)(nil)

// fakeResolver is a resolver whose responses the test sets.
type fakeResolver struct {
	mu      sync.Mutex
	addrs   []string
	srv     []*net.SRV
	err     error
	lookups int
}

func (n *fakeResolver) LookupNetIP(_ context.Context, network, host string) (addrs []netip.Addr, _ error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lookups++
	if network != "ip" || host != "logd.default.svc" {
		return nil, fmt.Errorf("asked for %s %s", network, host)
	}
	for _, a := range n.addrs {
		addrs = append(addrs, netip.MustParseAddr(a))
	}
	return addrs, n.err
}

func (n *fakeResolver) LookupSRV(_ context.Context, service, proto, name string) (string, []*net.SRV, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lookups++
	if service != "" || proto != "" || name != "_logd._tcp.logd.default.svc" {
		return "", nil, fmt.Errorf("asked for %s %s %s", service, proto, name)
	}
	return name, n.srv, n.err
}

func (n *fakeResolver) set(err error, addrs ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addrs, n.err = addrs, err
}

func source(t *testing.T, cfg dns.Config) discovery.Source {
	cfg.Name = "logd.default.svc"
	if cfg.SRV {
		cfg.Name = "_logd._tcp.logd.default.svc"
	} else {
		cfg.Port = 8400
	}
	s, err := dns.New(cfg)
	require.NoError(t, err)
	return s
}

func nodes(addrs ...string) (set []discovery.Node) {
	for _, a := range addrs {
		set = append(set, discovery.Node{RPCAddr: a})
	}
	return set
}

func TestConformance(t *testing.T) {
	t.Run("addresses", func(t *testing.T) {
		discoverytest.Suite{
			New: func(t *testing.T) discovery.Source {
				return source(t, dns.Config{Resolver: &fakeResolver{addrs: []string{"10.0.0.2", "10.0.0.1", "::1", "::ffff:10.0.0.1"}}})
			},
			First: nodes("10.0.0.1:8400", "10.0.0.2:8400", "[::1]:8400"),
		}.Run(t)
	})
	t.Run("SRV", func(t *testing.T) {
		discoverytest.Suite{
			New: func(t *testing.T) discovery.Source {
				return source(t, dns.Config{SRV: true, Resolver: &fakeResolver{
					srv: []*net.SRV{
						{Target: "logd-1.logd.default.svc.", Port: 8401, Priority: 9}, {Target: "logd-0.logd.default.svc.", Port: 8400},
						{Target: ".", Port: 1}, {Target: "portless.", Port: 0}, {Target: "logd-0.logd.default.svc.", Port: 8400},
					},
					err: errors.New("records with invalid names were left out"),
				}})
			},
			First: nodes("logd-0.logd.default.svc:8400", "logd-1.logd.default.svc:8401"),
		}.Run(t)
	})
}

// follow runs a source in a synctest bubble. The returned function waits for the next set of nodes, and returns nil if
// none comes within an hour.
func follow(t *testing.T, cfg dns.Config) (next func() []discovery.Node) {
	return discoverytest.Follow(t, source(t, cfg), time.Hour)
}

func TestChangesAreFollowedAtTheInterval(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := &fakeResolver{addrs: []string{"10.0.0.1"}}
		next := follow(t, dns.Config{Resolver: n, Interval: time.Minute})
		require.Equal(t, nodes("10.0.0.1:8400"), next())
		require.Nil(t, next(), "nothing has changed")
		synctest.Wait()
		require.InDelta(t, 60, n.lookups, 7)
		n.set(nil, "10.0.0.2", "10.0.0.1")
		began := time.Now()
		require.Equal(t, nodes("10.0.0.1:8400", "10.0.0.2:8400"), next())
		require.LessOrEqual(t, time.Since(began), 66*time.Second)
	})
}

func TestTheLastGoodSetStays(t *testing.T) {
	for name, err := range map[string]error{
		"NXDOMAIN":  &net.DNSError{Err: "no such host", Name: "logd.default.svc", IsNotFound: true},
		"no server": &net.DNSError{Err: "server misbehaving", IsTemporary: true},
		"empty":     nil,
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				var log bytes.Buffer
				failures := 0
				n := &fakeResolver{addrs: []string{"10.0.0.1", "10.0.0.2"}}
				next := follow(t, dns.Config{
					Resolver: n, Interval: 10 * time.Minute,
					Logger: hclog.New(&hclog.LoggerOptions{Output: &log}), Failed: func() { failures++ },
				})
				require.Len(t, next(), 2)
				n.set(err)
				require.Nil(t, next())
				synctest.Wait()
				require.Equal(t, 1, strings.Count(log.String(), "lookup of the nodes failed"), "%s", &log)
				require.Greater(t, failures, 100, "the source retries every half minute, sooner than the interval")
				require.Less(t, failures, 300)
				n.set(nil, "10.0.0.3")
				began := time.Now()
				require.Equal(t, nodes("10.0.0.3:8400"), next())
				require.LessOrEqual(t, time.Since(began), 30*time.Second)
				synctest.Wait()
				require.Equal(t, 2, strings.Count(log.String(), "DNS returned"), "%s", &log)
			})
		})
	}
}

func TestAFirstFailureIsRetriedSoon(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := &fakeResolver{err: errors.New("the network is not there yet")}
		next := follow(t, dns.Config{Resolver: n})
		synctest.Wait()
		n.set(nil, "10.0.0.1")
		began := time.Now()
		require.Len(t, next(), 1)
		require.LessOrEqual(t, time.Since(began), time.Second)
	})
}

func TestALargeResponseIsTruncated(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := &fakeResolver{}
		for i := range 1000 {
			n.addrs = append(n.addrs, fmt.Sprintf("10.0.%d.%d", i/250, i%250))
		}
		require.Len(t, follow(t, dns.Config{Resolver: n})(), 256)
	})
}

func TestNewRefusesAMissingNameOrAnInvalidPort(t *testing.T) {
	for _, cfg := range []dns.Config{{}, {Name: "a"}, {Name: "a", Port: 65536}, {SRV: true}} {
		_, err := dns.New(cfg)
		require.Error(t, err)
	}
}

// slowResolver takes 12 s to respond, which is longer than Go's resolver waits for a silent nameserver.
type slowResolver struct{ fakeResolver }

func (s *slowResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if err := wait.Sleep(ctx, 12*time.Second); err != nil {
		return nil, err
	}
	return s.fakeResolver.LookupNetIP(ctx, network, host)
}

func TestASlowResolverIsWaitedFor(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		next := follow(t, dns.Config{Resolver: &slowResolver{fakeResolver{addrs: []string{"10.0.0.1"}}}})
		require.Equal(t, nodes("10.0.0.1:8400"), next())
	})
}

// hangingResolver is a resolver that never responds. The source must give up on it, and cancel the lookup when it stops.
type hangingResolver struct{ fakeResolver }

func (*hangingResolver) LookupNetIP(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

func TestAResolverThatHangs(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		failures := 0
		next := follow(t, dns.Config{Resolver: &hangingResolver{}, Failed: func() { failures++ }})
		require.Nil(t, next())
		synctest.Wait()
		require.Greater(t, failures, 50)
	})
}

func TestAnIntervalTooShortForJitter(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const interval = 4 * time.Nanosecond
		resolver := &fakeResolver{addrs: []string{"10.0.0.1"}}
		ctx, cancel := context.WithTimeout(t.Context(), 10*interval-1)
		defer cancel()
		err := source(t, dns.Config{Resolver: resolver, Interval: interval}).Run(ctx, make(chan []discovery.Node, 1))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 10, resolver.lookups)
	})
}
