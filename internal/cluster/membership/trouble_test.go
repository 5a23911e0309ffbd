package membership_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// logBuffer collects log output.
type logBuffer struct{ testutil.Log }

func (l *logBuffer) has(text string) bool {
	return strings.Contains(l.String(), text)
}

func (l *logBuffer) logger() hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: l})
}

// A member does not read Serf's events, so its channel overflows. Once it reads them, its member list matches Serf's.
func TestEventsOverflow(t *testing.T) {
	t.Parallel()
	g, release, err := membership.OpenHeld(config("n1", membership.RoleStorage))
	require.NoError(t, err)
	released := sync.OnceFunc(release)
	n1 := run(t, g)
	t.Cleanup(released) // before g is closed
	require.NoError(t, g.FillEvents())
	testutil.Eventually(t, timeout, g.EventsFull)
	second := config("n2", membership.RoleStorage)
	second.RetryJoin = []string{g.Addr()}
	n2 := start(t, second)
	awaitMembers(t, n2, "n1:alive", "n2:alive")
	require.NoError(t, g.EventsFull(), "the channel was full when n2 joined")
	awaitMembers(t, n1, "n1:alive")
	released()
	awaitMembers(t, n1, "n1:alive", "n2:alive")
}

// Without UDP, the members still find each other and see one fail and come back. They report when UDP is
// blocked and when it works again.
func TestUDPBlocked(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	var out logBuffer
	reg := prometheus.NewPedanticRegistry()
	first := config("n1", membership.RoleStorage)
	first.Logger, first.Registerer = out.logger(), reg
	n1 := start(t, first)
	n1.DropPackets(true)
	awaitUDPSilent := func(want float64) {
		t.Helper()
		testutil.Eventually(t, timeout, func() error {
			if got := testutil.Metric(t, reg, "logd_gossip_udp_silent"); got != want {
				return fmt.Errorf("%v", got)
			}
			return nil
		})
	}
	join := func(cfg membership.Config) *testMember {
		cfg.RetryJoin = []string{n1.Addr()}
		g := start(t, cfg)
		g.DropPackets(true)
		return g
	}
	n2 := join(config("n2", membership.RoleStorage))
	third := config("n3", membership.RoleStorage)
	n3 := join(third)
	p1 := join(config("p1", membership.RoleProxy))
	for _, g := range []*testMember{n1, n2, n3, p1} {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:alive", "p1:alive")
	}
	awaitUDPSilent(1)
	require.True(t, out.has("none of their gossip comes over UDP"))
	awaitMembers(t, n1, "n1:alive", "n2:alive", "n3:alive", "p1:alive")

	third.BindAddr = n3.Addr()
	require.NoError(t, n3.stop())
	for _, g := range []*testMember{n1, n2, p1} {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:failed", "p1:alive")
	}
	join(third)
	for _, g := range []*testMember{n1, n2, p1} {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:alive", "p1:alive")
	}
	n1.DropPackets(false)
	awaitUDPSilent(0)
	require.True(t, out.has("over UDP again"))
}

// A snapshot that is cut short or corrupt is used as far as it goes.
func TestCorruptSnapshot(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	alive := "alive: n1 " + n1.Addr() + "\n"
	made := 1
	for name, tc := range map[string]struct {
		text    string
		wantLog string // expected in the log; empty if no message is expected
	}{
		"whole":                              {"alive: n2 127.0.0.1:1\n" + alive + "clock: 7\nevent-clock: 0\nquery-clock: 3\nleave\n", ""},
		"cut short":                          {alive + "not-alive: n", "lines_left_out=1"},
		"cut in the address":                 {alive + "alive: n3 127.0.", "lines_left_out=1"},
		"zeros at the end":                   {alive + strings.Repeat("\x00", 4096), "lines_left_out=1"},
		"zeros in the middle":                {"clock: 3\n" + strings.Repeat("\x00", 64<<10) + "\n" + alive, "lines_left_out=1"},
		"another format":                     {"{\"version\": 2}\n\xff\xfe\n" + alive, "lines_left_out=2"},
		"invalid clock":                      {"clock: -1\n" + alive, "lines_left_out=1"},
		"no address":                         {"alive: n9 nowhere\nalive: \n" + alive, "lines_left_out=2"},
		"the member is marked not alive":     {alive + "not-alive: n1\n", ""},
		"another member is marked not alive": {"alive: n8 127.0.0.1:1\n" + alive + "not-alive: n8\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var out logBuffer
			made++
			cfg := config(fmt.Sprintf("n%d", made), membership.RoleStorage)
			cfg.SnapshotPath, cfg.Logger = snapshot(t), out.logger()
			require.NoError(t, os.WriteFile(cfg.SnapshotPath, []byte(tc.text), 0o600))
			n2 := start(t, cfg)
			require.Equal(t, tc.wantLog != "", out.has("corrupt or truncated"))
			require.True(t, out.has(tc.wantLog), "%s", out.String())
			testutil.EventuallyOn(t, timeout, n2.Changes, func() error {
				if m := find(n2, "n1"); m.State != membership.Alive {
					return fmt.Errorf("n1 is %+v", m)
				}
				return nil
			})
			require.NoError(t, n2.stop())

			var again logBuffer // the corrupt lines are gone at the next start
			cfg.Logger, cfg.BindAddr = again.logger(), n2.Addr()
			n2 = start(t, cfg)
			require.False(t, again.has("corrupt or truncated"))
			require.NoError(t, n2.stop())
		})
	}
}

// An oversized file, which Serf would read whole, is discarded.
func TestSnapshotIsBounded(t *testing.T) {
	t.Parallel()
	var out logBuffer
	cfg := config("n1", membership.RoleStorage)
	cfg.SnapshotPath, cfg.Logger = snapshot(t), out.logger()
	f, err := os.Create(cfg.SnapshotPath)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(1<<40)) // a sparse file, which takes no disk space
	require.NoError(t, f.Close())
	start(t, cfg)
	require.True(t, out.has("snapshot cannot be read"))
	info, err := os.Stat(cfg.SnapshotPath)
	require.NoError(t, err)
	require.Less(t, info.Size(), int64(64<<10))
}

// The snapshot is written without waiting for another change, and omits members that have left.
func TestSnapshotIsWrittenAtOnce(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	cfg := config("n2", membership.RoleStorage)
	cfg.SnapshotPath, cfg.RetryJoin = snapshot(t), []string{n1.Addr()}
	n2 := start(t, cfg)
	proxy := config("p1", membership.RoleProxy)
	proxy.RetryJoin = cfg.RetryJoin
	p1 := start(t, proxy)
	awaitSnapshot := func(want ...*testMember) {
		t.Helper()
		var text string
		for _, g := range want {
			text += "alive: " + g.id(t) + " " + g.Addr() + "\n"
		}
		testutil.Eventually(t, timeout, func() error {
			got, err := os.ReadFile(cfg.SnapshotPath)
			if err == nil && string(got) != text {
				err = fmt.Errorf("%s\nwant\n%s", got, text)
			}
			return err
		})
	}
	awaitSnapshot(n1, n2, p1)
	require.NoError(t, p1.Leave())
	awaitSnapshot(n1, n2)
	require.NoError(t, n1.stop()) // a failed member may come back, so the snapshot keeps it
	awaitMembers(t, n2, "n1:failed", "n2:alive", "p1:left")
	awaitSnapshot(n1, n2)
	// A start that reaches no other member keeps the snapshot.
	require.NoError(t, n2.stop())
	cfg.RetryJoin = nil
	again := start(t, cfg)
	awaitMembers(t, again, "n2:alive")
	testutil.Eventually(t, timeout, func() error {
		got, err := os.ReadFile(cfg.SnapshotPath)
		if err == nil && !strings.Contains(string(got), " "+n1.Addr()+"\n") {
			err = fmt.Errorf("%s", got)
		}
		return err
	})
}

// A snapshot that cannot be written is reported once, and has no other effect.
func TestSnapshotCannotBeWritten(t *testing.T) {
	t.Parallel()
	var out logBuffer
	cfg := config("n1", membership.RoleStorage)
	cfg.SnapshotPath, cfg.Logger = snapshot(t), out.logger()
	require.NoError(t, os.MkdirAll(cfg.SnapshotPath+".tmp/in-the-way", 0o700))
	n1 := start(t, cfg)
	second := config("n2", membership.RoleStorage)
	second.RetryJoin = []string{n1.Addr()}
	start(t, second)
	awaitMembers(t, n1, "n1:alive", "n2:alive")
	testutil.Eventually(t, timeout, func() error {
		if !out.has("gossip snapshot cannot be written") {
			return errors.New("the warning is not logged yet")
		}
		return nil
	})
}

// All members stop in turn, so that the last one remembers no live member. It is also the last to start
// again. The others find it without any address to join.
func TestAllRejoinFromSnapshots(t *testing.T) {
	t.Parallel()
	const members = 3
	cfgs := make([]membership.Config, members)
	gs := make([]*testMember, members)
	want := make([]string, members)
	for i := range members {
		id := fmt.Sprintf("n%d", i+1)
		want[i] = id + ":alive"
		cfgs[i] = config(id, membership.RoleStorage)
		cfgs[i].SnapshotPath = snapshot(t)
		gs[i] = start(t, cfgs[i])
		if i > 0 {
			_, err := gs[i].Join([]string{gs[0].Addr()})
			require.NoError(t, err)
		}
	}
	for i, g := range gs {
		awaitMembers(t, g, want...)
		cfgs[i].BindAddr = g.Addr()
	}
	for i := members - 1; i >= 0; i-- {
		var left []string
		for j := range members {
			state := membership.Alive
			if j > i {
				state = membership.Failed
			}
			left = append(left, fmt.Sprintf("n%d:%v", j+1, state))
		}
		awaitMembers(t, gs[i], left...)
		require.NoError(t, gs[i].stop())
	}
	for i := members - 1; i >= 0; i-- {
		gs[i] = start(t, cfgs[i])
	}
	for _, g := range gs {
		awaitMembers(t, g, want...)
	}
}

// A proxy comes back under another id at its old address, which is in its snapshot. It does not mistake
// itself for another member.
func TestAMemberIgnoresItsOwnAddressInTheSnapshot(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	cfg := config("p1", membership.RoleProxy)
	cfg.SnapshotPath = snapshot(t)
	p1 := start(t, cfg)
	_, err := p1.Join([]string{n1.Addr()})
	require.NoError(t, err)
	awaitMembers(t, p1, "n1:alive", "p1:alive")
	require.NoError(t, p1.stop())
	require.NoError(t, os.WriteFile(cfg.SnapshotPath, []byte("alive: p1 "+p1.Addr()+"\nalive: n1 "+n1.Addr()+"\n"), 0o600))
	cfg.ID, cfg.BindAddr = "p2", p1.Addr()
	var out logBuffer
	cfg.Logger = out.logger()
	p2 := start(t, cfg)
	testutil.EventuallyOn(t, timeout, p2.Changes, func() error {
		if m := find(p2, "n1"); m.State != membership.Alive {
			return fmt.Errorf("n1 is %+v", m)
		}
		return nil
	})
	require.False(t, out.has(p1.Addr()), "%s", out.String())
}

// The tags that a node announces later must fit beside its first ones.
func TestThereIsSpaceForLaterTags(t *testing.T) {
	cfg := config("n1", membership.RoleStorage)
	cfg.Tags = membership.Tags{RPCAddr: "n1:8400", Version: ""}
	for {
		g, err := membership.Open(cfg)
		var te *membership.TagsError
		if errors.As(err, &te) {
			break
		}
		require.NoError(t, err)
		now := cfg.Tags
		now.HasState, now.Draining, now.Cluster = true, true, uuidA
		encodeErr, serfErr := g.AnnounceTags(now)
		require.NoError(t, g.Close())
		require.NoError(t, encodeErr)
		require.NoError(t, serfErr)
		require.Less(t, len(cfg.Tags.Version), membership.TagsBytes)
		cfg.Tags.Version += strings.Repeat("v", 16)
	}
	require.NotEmpty(t, cfg.Tags.Version)
}

// Serf accepts all tags that pass our check at run time.
func FuzzTagsAreTaken(f *testing.F) {
	g, err := membership.Open(membership.Config{ID: "n1", Role: membership.RoleStorage, BindAddr: "127.0.0.1:0", Label: "test", Key: key})
	require.NoError(f, err)
	f.Cleanup(func() { require.NoError(f, g.Close()) })
	f.Add("n1:8400", 253, 3, "v1", 1)
	f.Add("é", 40, 99, "v", 100)
	f.Add("", 0, 0, "", 0)
	f.Fuzz(func(t *testing.T, rpc string, rpcs, expect int, version string, versions int) {
		repeat := func(s string, n int) string {
			if len(s) == 0 || n <= 0 {
				return s
			}
			return strings.Repeat(s, 1+n%(2*membership.TagsBytes/len(s)+1))
		}
		tags := membership.Tags{
			RPCAddr: repeat(rpc, rpcs), Version: repeat(version, versions), Expect: expect,
			HasState: true, Draining: true, Cluster: uuidA,
		}
		encodeErr, serfErr := g.AnnounceTags(tags)
		if encodeErr != nil {
			return
		}
		require.NoError(t, serfErr)
	})
}

// A health check opens a connection to the port and closes it, or resets it.
func TestHealthChecksAreNotLoggedAsErrors(t *testing.T) {
	t.Parallel()
	var out logBuffer
	cfg := config("n1", membership.RoleStorage)
	cfg.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: &out})
	n1 := start(t, cfg)
	conn, err := net.Dial("tcp", n1.Addr())
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.(*net.TCPConn).CloseWrite())
	_, err = conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF, "the member has seen the end")
	require.NoError(t, n1.stop()) // nothing is logged after this
	require.False(t, out.has("[ERROR]"))
}
