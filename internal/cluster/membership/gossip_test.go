package membership_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
)

const (
	uuidA = "11111111-1111-4111-8111-111111111111"
	uuidB = "22222222-2222-4222-8222-222222222222"
)

func TestMembersAreListedAsFailedOrLeft(t *testing.T) {
	t.Parallel()
	first := config("n1", membership.RoleStorage)
	first.Tags = membership.Tags{RPCAddr: "n1.example:8400", Expect: 3, HasState: true, Version: "v1", Cluster: uuidA}
	n1 := start(t, first)
	join := func(id string, role membership.Role) *testMember {
		cfg := config(id, role)
		cfg.RetryJoin = []string{n1.Addr()}
		return start(t, cfg)
	}
	n2, n3, p1 := join("n2", membership.RoleStorage), join("n3", membership.RoleStorage), join("p1", membership.RoleProxy)
	all := []*testMember{n1, n2, n3, p1}
	for _, g := range all {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:alive", "p1:alive")
	}
	require.Equal(t, membership.Member{
		ID: "n1", Role: membership.RoleStorage, State: membership.Alive,
		RPCAddr: "n1.example:8400", GossipAddr: n1.Addr(),
		Expect: 3, HasState: true, Version: "v1", Cluster: uuidA,
	}, find(p1, "n1"))
	require.Equal(t, membership.RoleProxy, find(n1, "p1").Role)

	before := n1.Members()
	held := fmt.Sprint(before)
	require.NoError(t, n3.stop()) // stops without leaving
	for _, g := range []*testMember{n1, n2, p1} {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:failed", "p1:alive")
	}
	require.Equal(t, held, fmt.Sprint(before), "a published value never changes")

	require.NoError(t, n2.Leave())
	for _, g := range []*testMember{n1, p1} {
		awaitMembers(t, g, "n1:alive", "n2:left", "n3:failed", "p1:alive")
	}
	// Run has not returned for any of these members, although one has left and n3 has died.
	for _, g := range []*testMember{n1, n2, p1} {
		require.Empty(t, g.ended)
	}
}

func TestTagsSpread(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	cfg := config("n2", membership.RoleStorage)
	cfg.RetryJoin = []string{n1.Addr()}
	n2 := start(t, cfg)
	awaitMembers(t, n1, "n1:alive", "n2:alive")

	for i := range 50 { // only the newest needs to be announced
		n2.SetTags(func(tags *membership.Tags) { tags.RPCAddr = fmt.Sprintf("n2:%d", i) })
	}
	n2.SetTags(func(tags *membership.Tags) { tags.Draining, tags.Cluster = true, uuidA })
	// Tags that are too long are dropped, and the previous ones stay.
	n2.SetTags(func(tags *membership.Tags) { tags.Version = strings.Repeat("v", 600) })
	for _, g := range []*testMember{n1, n2} {
		testutil.EventuallyOn(t, timeout, g.Changes, func() error {
			m := find(g, "n2")
			if m.RPCAddr != "n2:49" || !m.Draining || m.Cluster != uuidA || m.Version != "" {
				return fmt.Errorf("n2 is %+v", m)
			}
			return nil
		})
	}
}

func TestAWrongKeyOrLabelIsRefused(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	for name, change := range map[string]func(*membership.Config){
		"wrong key":     func(c *membership.Config) { c.Key = []byte("another-key-16by") },
		"no key":        func(c *membership.Config) { c.Key = nil },
		"wrong label":   func(c *membership.Config) { c.Label = "other" },
		"without label": func(c *membership.Config) { c.Label = "" },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config("n2", membership.RoleStorage)
			change(&cfg)
			n2 := start(t, cfg)
			n, err := n2.Join([]string{n1.Addr()})
			require.Error(t, err)
			require.ErrorContains(t, err, n1.Addr())
			require.Zero(t, n)
			awaitMembers(t, n2, "n2:alive")
			awaitMembers(t, n1, "n1:alive")
		})
	}
	// The cluster still admits its own members.
	good := start(t, config("n3", membership.RoleStorage))
	n, err := good.Join([]string{n1.Addr()})
	require.NoError(t, err)
	require.Equal(t, 1, n)
	awaitMembers(t, n1, "n1:alive", "n3:alive")
}

func TestMembersOfAnotherClusterAreKeptOut(t *testing.T) {
	t.Parallel()
	a := config("a1", membership.RoleStorage)
	a.Tags.Cluster = uuidA
	b := config("b1", membership.RoleStorage)
	b.Tags.Cluster = uuidB
	a1, b1 := start(t, a), start(t, b)
	cfg := config("a2", membership.RoleStorage) // not yet in a cluster
	a2 := start(t, cfg)
	_, err := b1.Join([]string{a1.Addr()})
	require.ErrorContains(t, err, uuidA)
	require.ErrorContains(t, err, uuidB)
	_, err = a2.Join([]string{a1.Addr()})
	require.NoError(t, err)
	awaitMembers(t, a1, "a1:alive", "a2:alive")
	// The two clusters do not meet through a member that is in neither.
	_, err = b1.Join([]string{a2.Addr()})
	require.NoError(t, err)
	awaitMembers(t, a2, "a1:alive", "a2:alive", "b1:alive")
	awaitMembers(t, b1, "a2:alive", "b1:alive")
	a2.SetTags(func(tags *membership.Tags) { tags.Cluster = uuidA })
	testutil.EventuallyOn(t, timeout, a1.Changes, func() error {
		if got := find(a1, "a2").Cluster; got != uuidA {
			return fmt.Errorf("a2 is in %q", got)
		}
		return nil
	})
	awaitMembers(t, a1, "a1:alive", "a2:alive")
	awaitMembers(t, b1, "a2:alive", "b1:alive")
}

// A member of another program, with the right key, is not listed and does no harm.
func TestMembersWithoutARoleAreKeptOut(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	c := serf.DefaultConfig()
	c.NodeName, c.Tags, c.LogOutput = "stranger", map[string]string{"role": "king"}, io.Discard
	c.MemberlistConfig = memberlist.DefaultLocalConfig()
	c.MemberlistConfig.BindAddr, c.MemberlistConfig.BindPort = "127.0.0.1", 0
	c.MemberlistConfig.Label, c.MemberlistConfig.SecretKey, c.MemberlistConfig.LogOutput = "test", key, io.Discard
	s, err := serf.Create(c)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Shutdown()) }()
	_, _ = s.Join([]string{n1.Addr()}, true) // either this fails, or the member is absent below
	n2 := start(t, config("n2", membership.RoleStorage))
	_, err = n2.Join([]string{n1.Addr()})
	require.NoError(t, err)
	awaitMembers(t, n1, "n1:alive", "n2:alive")
	awaitMembers(t, n2, "n1:alive", "n2:alive")
}

func TestRestartRejoinsFromTheSnapshot(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	cfg := config("n2", membership.RoleStorage)
	cfg.SnapshotPath = snapshot(t)
	n2 := start(t, cfg)
	_, err := n2.Join([]string{n1.Addr()})
	require.NoError(t, err)
	awaitMembers(t, n2, "n1:alive", "n2:alive")
	awaitMembers(t, n1, "n1:alive", "n2:alive")
	require.NoError(t, n2.stop())
	awaitMembers(t, n1, "n1:alive", "n2:failed")

	cfg.BindAddr = n2.Addr() // the same address, and no address to join
	again := start(t, cfg)
	awaitMembers(t, again, "n1:alive", "n2:alive")
	awaitMembers(t, n1, "n1:alive", "n2:alive")

	// It also rejoins after it has left, since an operator must have started it again.
	require.NoError(t, again.Leave())
	awaitMembers(t, n1, "n1:alive", "n2:left")
	require.NoError(t, again.stop())
	third := start(t, cfg)
	awaitMembers(t, third, "n1:alive", "n2:alive")
	awaitMembers(t, n1, "n1:alive", "n2:alive")
}

// All members forget a removed member. Forgetting a live member by mistake does no harm.
func TestForget(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	join := func(id string, role membership.Role) *testMember {
		cfg := config(id, role)
		cfg.RetryJoin = []string{n1.Addr()}
		return start(t, cfg)
	}
	n2, n3, p1 := join("n2", membership.RoleStorage), join("n3", membership.RoleStorage), join("p1", membership.RoleProxy)
	awaitMembers(t, p1, "n1:alive", "n2:alive", "n3:alive", "p1:alive")
	require.NoError(t, n3.stop())
	for _, g := range []*testMember{n1, n2, p1} {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:failed", "p1:alive")
	}
	require.NoError(t, n1.Forget("n3"))
	for _, g := range []*testMember{n1, n2, p1} {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:left", "p1:alive")
	}
	require.NoError(t, n1.Forget("n2"))
	require.NoError(t, n1.Forget("nobody"))
	for _, g := range []*testMember{n1, n2, p1} {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:left", "p1:alive")
	}
}

// All nodes come back at other addresses, and find each other. The proxy knows only their old addresses,
// but they remember the proxy's.
func TestRememberedMembersAreContactedAfterAJoin(t *testing.T) {
	t.Parallel()
	p1 := start(t, config("p1", membership.RoleProxy))
	cfg := config("n1", membership.RoleStorage)
	cfg.SnapshotPath, cfg.RetryJoin = snapshot(t), []string{p1.Addr()}
	n1 := start(t, cfg)
	awaitMembers(t, n1, "n1:alive", "p1:alive")
	require.NoError(t, n1.stop())
	awaitMembers(t, p1, "n1:failed", "p1:alive")

	n2 := start(t, config("n2", membership.RoleStorage))
	cfg.RetryJoin = []string{n2.Addr()}
	start(t, cfg)
	awaitMembers(t, n2, "n1:alive", "n2:alive", "p1:alive")
	awaitMembers(t, p1, "n1:alive", "n2:alive", "p1:alive")
}

// A proxy that was moved to another cluster must forget the old cluster's members.
func TestAProxyWithAnotherRetryJoinForgetsItsSnapshot(t *testing.T) {
	t.Parallel()
	blue, green := start(t, config("blue", membership.RoleStorage)), start(t, config("green", membership.RoleStorage))
	cfg := config("p1", membership.RoleProxy)
	cfg.SnapshotPath, cfg.RetryJoin = snapshot(t), []string{blue.Addr()}
	first := start(t, cfg)
	awaitMembers(t, first, "blue:alive", "p1:alive")
	require.NoError(t, first.Leave())
	require.NoError(t, first.stop())

	remembersBlue := func(retryJoin string) bool {
		cfg.RetryJoin = []string{retryJoin}
		g, err := membership.Open(cfg)
		require.NoError(t, err)
		require.NoError(t, g.Close())
		text, err := os.ReadFile(cfg.SnapshotPath)
		require.NoError(t, err)
		return strings.Contains(string(text), blue.Addr())
	}
	require.True(t, remembersBlue(blue.Addr()))
	require.False(t, remembersBlue(green.Addr()))
}

func TestRunJoinsAMemberThatStartsLater(t *testing.T) {
	t.Parallel()
	later := testutil.UnusedAddr(t)
	cfg := config("n1", membership.RoleStorage)
	cfg.RetryJoin = []string{later, "host.invalid:1"}
	reg := prometheus.NewPedanticRegistry()
	cfg.Registerer = reg
	n1 := start(t, cfg)
	testutil.Eventually(t, timeout, func() error {
		if testutil.Metric(t, reg, "logd_gossip_join_failures_total") == 0 {
			return fmt.Errorf("no attempt yet")
		}
		return nil
	})
	second := config("n2", membership.RoleStorage)
	second.BindAddr = later
	n2 := start(t, second)
	awaitMembers(t, n1, "n1:alive", "n2:alive")
	awaitMembers(t, n2, "n1:alive", "n2:alive")
}

// A peer that accepts and stays silent blocks a Join. Close ends the Join.
func TestCloseEndsAJoin(t *testing.T) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer lis.Close()
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, err := lis.Accept()
		if err == nil {
			accepted <- conn
		}
	}()
	g, err := membership.Open(config("n1", membership.RoleStorage))
	require.NoError(t, err)
	joined := make(chan error, 1)
	go func() {
		_, err := g.Join([]string{lis.Addr().String()})
		joined <- err
	}()
	conn := <-accepted
	defer conn.Close()
	began := time.Now()
	require.NoError(t, g.Close())
	require.Error(t, <-joined)
	require.Less(t, time.Since(began), 8*time.Second, "memberlist itself waits 10 s")

	require.NoError(t, g.Close(), "a second Close is harmless")
	_, err = g.Join([]string{lis.Addr().String()})
	require.ErrorIs(t, err, membership.ErrClosed)
	require.ErrorIs(t, g.Leave(), membership.ErrClosed)
	require.NoError(t, g.Run(t.Context()))
	require.Len(t, g.Members(), 1)
}

// A join that ended after Leave would announce that the member is back.
func TestLeaveEndsASlowJoin(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	n1, n2 := start(t, config("n1", membership.RoleStorage)), start(t, config("n2", membership.RoleStorage))
	joined := make(chan error, 1)
	go func() {
		_, err := n2.Join([]string{n1.Addr(), silent.Addr().String(), silent.Addr().String()})
		joined <- err
	}()
	conn, err := silent.Accept()
	require.NoError(t, err)
	defer conn.Close()
	began := time.Now()
	require.NoError(t, n2.Leave())
	require.Len(t, joined, 1, "the join must end before Leave returns")
	require.Less(t, time.Since(began), 18*time.Second, "memberlist itself waits 10 s for each address")
	awaitMembers(t, n1, "n1:alive", "n2:left")
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	taken := start(t, config("n1", membership.RoleStorage))
	for name, tc := range map[string]struct {
		change  func(*membership.Config)
		wantErr string
	}{
		"no id":                      {func(c *membership.Config) { c.ID = "" }, "no id"},
		"role client":                {func(c *membership.Config) { c.Role = "client" }, `"client"`},
		"short key":                  {func(c *membership.Config) { c.Key = []byte("short") }, "5 bytes"},
		"long label":                 {func(c *membership.Config) { c.Label = strings.Repeat("x", 256) }, "label"},
		"long tags":                  {func(c *membership.Config) { c.Tags.Version = strings.Repeat("x", 600) }, "512"},
		"address in use":             {func(c *membership.Config) { c.BindAddr = taken.Addr() }, taken.Addr()},
		"address without a port":     {func(c *membership.Config) { c.BindAddr = "127.0.0.1" }, "missing port"},
		"advertises 0.0.0.0":         {func(c *membership.Config) { c.AdvertiseAddr = "0.0.0.0:0" }, "other members cannot reach"},
		"snapshot directory missing": {func(c *membership.Config) { c.SnapshotPath = "/nonexistent/serf" }, "snapshot"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config("n2", membership.RoleStorage)
			cfg.Registerer = prometheus.NewPedanticRegistry()
			tc.change(&cfg)
			_, err := membership.Open(cfg)
			require.ErrorContains(t, err, tc.wantErr)
		})
	}
}

func TestAddresses(t *testing.T) {
	t.Parallel()
	cfg := config("n1", membership.RoleStorage)
	cfg.BindAddr, cfg.AdvertiseAddr = "localhost:0", "127.0.0.2:7000"
	n1 := start(t, cfg)
	host, port, err := net.SplitHostPort(n1.Addr())
	require.NoError(t, err)
	require.True(t, net.ParseIP(host).IsLoopback())
	require.NotEqual(t, "0", port)
	require.Equal(t, "127.0.0.2:7000", find(n1, "n1").GossipAddr)
}
