package e2e_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// KF1 to KF6 hold for Kafka's producers and an eager group through network partitions. Only make test-chaos runs this test.
func TestChaosOverKafkaInASplitNetwork(t *testing.T) {
	suite.Join(t, "chaos")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	const sidecar = "127.0.0.1:9092"
	const proxy1, proxy2 = 101, 102
	h := newHosts(t)
	w := prepare(t, h.Hosts, withAppPrincipal)
	_, err := w.AddProxy(shortHold)
	require.NoError(t, err)
	for _, p := range w.Proxy {
		p.Args = append(p.Args, "-kafka", sidecar)
	}
	w.up()
	k := w.startKafkaLoad(kgo.Balancers(kgo.RangeBalancer()), func(ctx context.Context, proxy int) (net.Conn, error) {
		return h.dialFrom(ctx, proxy1+proxy, sidecar)
	})
	const leader, follower1, follower2 = 0, 1, 2
	for _, split := range []struct {
		name        string
		side, other []int
		isOneWay    bool
	}{
		{name: "the proxies reach a deposed leader", side: []int{leader}, other: []int{follower1, follower2}},
		{name: "a proxy stays with a deposed leader", side: []int{leader, proxy2}, other: []int{follower1, follower2, proxy1}},
		{name: "the proxies reach a lagging follower", side: []int{follower1}, other: []int{leader, follower2}},
		{name: "the leader's responses get lost", side: []int{leader}, other: []int{proxy1, proxy2}, isOneWay: true},
		{name: "the leader is alone", side: []int{leader}, other: []int{follower1, follower2, proxy1, proxy2}},
		{name: "a proxy's members lose their sessions", side: []int{proxy1}, other: []int{leader, follower1, follower2}},
	} {
		t.Log(split.name)
		first := slices.Index(w.Nodes, w.leader())
		host := map[int]int{leader: first + 1, follower1: (first+1)%3 + 1, follower2: (first+2)%3 + 1, proxy1: proxy1, proxy2: proxy2}
		setLinks := func(set func(from, to int)) {
			for _, a := range split.side {
				for _, b := range split.other {
					set(host[a], host[b])
					if !split.isOneWay {
						set(host[b], host[a])
					}
				}
			}
		}
		setLinks(h.blockOneWay)
		w.pause(8 * time.Second) // longer than a session
		setLinks(h.unblockOneWay)
		require.NoError(t, w.Ready(w.ctx))
		k.more()
	}
	k.finish()
}

// dialFrom connects like a program on host i.
func (*hosts) dialFrom(ctx context.Context, i int, address string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer home.Close()
	host, err := os.Open(fmt.Sprint("/run/netns/h", i))
	if err != nil {
		return nil, err
	}
	defer host.Close()
	if err := unix.Setns(int(host.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	defer func() {
		if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(err) // other goroutines would run on the wrong host
		}
	}()
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
