package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// forwardedStep is a command that runs through the forwarded port of a follower. In args, DIR is a directory with the
// test's files, and ENTRY is the follower's id.
type forwardedStep struct {
	command, args string
	want          string // a pattern for the output
	code          int
	atLeader      bool   // the port is the leader's instead
	runsUntil     string // for a command that does not end: another one, whose output must match want
}

var forwardedSteps = []forwardedStep{
	{command: "members", want: `^ID.*\n(.* (leader|follower) .*\n){3}$`},
	{command: "operator raft list-peers", want: `^ID.*\n(.* (leader|follower) .*\n){3}$`},
	{command: "servers", want: "true"},
	{command: "operator autopilot state", want: "Failure tolerance"},
	{command: "operator upgrade", args: "-yes", want: "format"},
	{command: "operator raft force-vote", args: "-yes", code: 1, want: "FailedPrecondition"},
	{command: "keyring install", args: "DIR/new.key"},
	{command: "keyring use", args: "DIR/new.key"},
	{command: "keyring remove", args: "DIR/old.key"},
	{command: "keyring list"},
	{command: "topic create", args: "t"},
	{command: "topic set", args: "-retain-age 9d t"},
	{command: "topic start", args: "-offset 100 late"},
	{command: "topic list", want: `late +100`},
	{command: "topic describe", args: "t", want: "9d"},
	{command: "produce", args: "-topic t a b c", want: "last offset 2"},
	{command: "produce", args: "-topic t -expected-offset 3 d", want: "offset 3"},
	{command: "produce", args: "-topic t -delay 1h e", want: "offset 4"},
	{command: "consume", args: "-topic t -cursor c -n 2", want: "^a\nb\n$"},
	{command: "consume", args: "-topic t -linearizable -from 3", want: "^d\n$"},
	{command: "consume", args: "-topic t -n 2", want: "^a\nb\n$"},
	{command: "cursor list", want: `t +c `},
	{command: "cursor describe", args: "-topic t c", want: "from offset 2"},
	{command: "group list", want: "^GROUP"},
	{command: "group describe", args: "c", code: 1, want: "does not exist"},
	{command: "group reset", args: "-topic t -to 1 -dry-run g", want: `\nt +0 +- +1 `},
	{command: "transaction list", want: "^TRANSACTIONAL ID"},
	{command: "transaction abort", args: "-yes billing", code: 1, want: "no such open transaction"},
	{command: "cursor rewind", args: "-topic t -to earliest c"},
	{command: "cursor delete", args: "-topic t c"},
	{command: "queue create", args: "-topic t q"},
	{command: "queue set", args: "-topic t -lease 7m q"},
	{command: "queue pause", args: "-topic t q"},
	{command: "queue resume", args: "-topic t q"},
	{command: "queue list", want: `t +q `},
	{command: "queue describe", args: "-topic t q", want: "7m"},
	{command: "work", args: "-topic t -queue q -give-up-code 1 -- false", runsUntil: "queue jobs -topic t q", want: `\n3 +dead`},
	{command: "queue jobs", args: "-topic t q", want: "scheduled"},
	{command: "queue job", args: "-topic t q 0", want: "dead"},
	{command: "queue redrive", args: "-topic t q"},
	{command: "queue move", args: "-topic t -delay 2h q 4"},
	{command: "queue run", args: "-topic t q 4"},
	{command: "queue cancel", args: "-topic t q 4"},
	{command: "queue rewind", args: "-topic t -to earliest q"},
	{command: "queue purge", args: "-topic t q"},
	{command: "queue delete", args: "-topic t q"},
	{command: "topic create", args: "-keys newest k"},
	{command: "key put", args: "-topic k apple red", want: "offset 0"},
	{command: "key get", args: "-topic k apple", want: "red"},
	{command: "key list", args: "-topic k", want: "apple"},
	{command: "key history", args: "-topic k apple", want: "red"},
	{command: "key delete", args: "-topic k apple", want: "offset 1"},
	{command: "topic compact", args: "k"},
	{command: "audit digest", args: "-topic t DIR/digests", want: "[0-9a-f]{64}"},
	{command: "audit verify", args: "-topic t DIR/digests -head " + strings.Repeat("0", 64), code: 1, want: "has the head"},
	{command: "erase", args: "-topic t -offset 1 -yes"},
	{command: "topic trim", args: "-before 1 -yes t"},
	{command: "bench produce", args: "-topic b -n 20 -size 200KiB -format json", want: `"records": 20,`},
	{command: "backup", args: "-o DIR/backup", want: "Backed up"},
	{command: "bench consume", args: "-topic b -n 2"},
	{command: "topic delete", args: "b"},
	{command: "topic restore", args: "-i DIR/backup -work-dir DIR/restore -no-erasures -yes b", want: "Restored topic b"},
	{command: "mirror", args: "-config DIR/mirror.hcl", runsUntil: "mirror status -config DIR/mirror.hcl", want: "copying"},
	{command: "mirror status", args: "-config DIR/mirror.hcl -max-lag 1h", want: "copying"},
	{command: "mirror skip", args: "-config DIR/mirror.hcl -yes late", code: 1, want: "late"},
	{command: "mirror promote", args: "-config DIR/mirror.hcl", want: "promoted"},
	{command: "mirror unseal", args: "-config DIR/mirror.hcl", want: "Unsealed"},
	{command: "mirror seal", args: "-config DIR/mirror.hcl"},
	{command: "operator raft transfer-leader", args: "-id ENTRY", want: `^==> \S+ leads\n$`},
	{command: "operator raft remove-peer", args: "ENTRY", want: "Removed"},
	{command: "leave", atLeader: true, want: "has left"},
}

func TestEveryCommandThatCallsANodeHasAForwardedStep(t *testing.T) {
	for _, c := range commands(telemetry.ReadBuild("1.2.3")) {
		if c.Setup == nil {
			continue
		}
		fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
		c.Setup(fs, cli.Env{})
		address := fs.Lookup("address")
		callsNode := address != nil && strings.Contains(address.Usage, "LOGD_ADDR") || strings.HasPrefix(c.Name, "mirror")
		hasStep := slices.ContainsFunc(forwardedSteps, func(s forwardedStep) bool { return s.command == c.Name })
		require.Equal(t, callsNode, hasStep, "add logd %s to forwardedSteps", c.Name)
	}
}

func TestCommandsWorkThroughOneForwardedPort(t *testing.T) {
	t.Parallel()
	dir, ca := t.TempDir(), tlstest.NewCA(t, "test")
	gossipKey := strings.TrimSpace(logd(t, "", "keygen").stdout)
	testutil.ReplaceFile(t, filepath.Join(dir, "old.key"), gossipKey)
	testutil.ReplaceFile(t, filepath.Join(dir, "new.key"), logd(t, "", "keygen").stdout)
	var log testutil.Log
	nodes := startHiddenNodes(t, ca, gossipKey, &log)
	target := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	admin := ca.Files(t, tlsconf.RoleAdmin, "ops")
	mirrorEnd := func(address string, f tlsconf.Files) string {
		return fmt.Sprintf("{\naddresses = [%q]\ntls {\nca_file = %q\ncert_file = %q\nkey_file = %q\n}\n}", address, f.CA, f.Cert, f.Key)
	}

	for _, command := range []string{"produce -topic balanced a", "bench produce -topic balanced -n 2"} {
		leader, follower := awaitRoles(t, nodes)
		balancer := forwardPort(t, leader.Addr(), follower.Addr())
		shell{t, []string{"LOGD_ADDR=" + balancer, "LOGD_CACERT=" + admin.CA, "LOGD_CERT=" + admin.Cert, "LOGD_KEY=" + admin.Key}}.exitsWith(0, command)
	}
	for _, step := range forwardedSteps {
		t.Run(step.command, func(t *testing.T) {
			leader, entry := awaitRoles(t, nodes)
			if step.atLeader {
				entry = leader
			}
			port := forwardPort(t, entry.Addr())
			testutil.ReplaceFile(t, filepath.Join(dir, "mirror.hcl"), fmt.Sprintf("mirror {\ntopics = [\"late\"]\nadmin_address = \"127.0.0.1:0\"\nfrom %s\nto %s\n}\n",
				mirrorEnd(port, admin), mirrorEnd(target.Nodes()[0].Addr(), target.Files(tlsconf.RoleAdmin))))
			s := shell{t, []string{"LOGD_ADDR=" + port, "LOGD_CACERT=" + admin.CA, "LOGD_CERT=" + admin.Cert, "LOGD_KEY=" + admin.Key}}
			expand := strings.NewReplacer("DIR", dir, "ENTRY", entry.ID()).Replace
			line := expand(step.command + " " + step.args)
			if step.runsUntil != "" {
				p := s.prepare(line).start()
				s.waitOutput(expand(step.runsUntil), step.want)
				p.interrupt().waitExit(0)
				return
			}
			got := s.exitsWith(step.code, line)
			require.Regexp(t, step.want, got.stdout+got.stderr)
		})
	}
	// The audit log drops lines beyond its rate, so only the first audited command is certain to be there.
	audited := log.With("audit: allowed", "Node/Upgrade")
	require.NotEmpty(t, audited)
	require.Contains(t, audited[0], "spiffe://test/admin/ops")
}

func TestAForwardToNowhereIsNamed(t *testing.T) {
	admin := tlstest.NewCA(t, "test").Files(t, tlsconf.RoleAdmin, "ops")
	got := logd(t, "", "servers", "-address", forwardPort(t, "127.0.0.1:0"), "-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key)
	require.Contains(t, got.stderr, "If you use kubectl port-forward")
}

// inside knows the connections of dialFromInside, which are the only ones that hidden nodes accept.
var inside = struct {
	sync.Mutex                    // held during a dial, so that a listener cannot look for its connection too early
	pending    map[[2]string]bool // the source and destination of each connection that is not accepted yet
}{pending: map[[2]string]bool{}}

func dialFromInside(ctx context.Context, network, address string) (net.Conn, error) {
	inside.Lock()
	defer inside.Unlock()
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		inside.pending[[2]string{conn.LocalAddr().String(), conn.RemoteAddr().String()}] = true
	}
	return conn, err
}

func isFromInside(accepted net.Conn) bool {
	inside.Lock()
	defer inside.Unlock()
	ends := [2]string{accepted.RemoteAddr().String(), accepted.LocalAddr().String()}
	defer delete(inside.pending, ends)
	return inside.pending[ends]
}

type hiddenListener struct{ net.Listener }

func (l hiddenListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || isFromInside(conn) {
			return conn, err
		}
		conn.Close()
	}
}

// startHiddenNodes starts three nodes that reach each other, but that commands cannot reach.
func startHiddenNodes(t *testing.T, ca *tlstest.CA, gossipKey string, log io.Writer) (nodes []*agent.Agent) {
	var seeds []string
	for _, name := range []string{"n1", "n2", "n3"} {
		files := ca.Files(t, tlsconf.RoleStorage, name)
		conf := config.DefaultNode()
		conf.Name, conf.Cluster = name, "test"
		conf.DataDir = t.TempDir()
		conf.BindAddr, conf.Ports = "127.0.0.1", config.Ports{}
		conf.BootstrapExpect = 3
		conf.RetryJoin = seeds
		conf.GossipKey = gossipKey
		conf.TLS = config.TLS{CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key}
		conf.Raft.HeartbeatTimeout = 3 * time.Second // an election would fail the step in flight
		node, err := agent.Open(conf, agent.Deps{
			Logger: hclog.New(&hclog.LoggerOptions{Output: log}), Dial: dialFromInside,
			Listen: func(network, address string) (net.Listener, error) {
				lis, err := net.Listen(network, address)
				return hiddenListener{lis}, err
			},
		})
		require.NoError(t, err)
		stop := testutil.Start(context.Background(), node.Run)
		t.Cleanup(func() {
			require.NoError(t, node.Close())
			require.ErrorIs(t, stop(), agent.ErrClosed)
		})
		nodes = append(nodes, node)
		seeds = append(seeds, node.GossipAddr())
	}
	return nodes
}

// awaitRoles waits until all members are ready and follow one leader, and returns it and a follower.
func awaitRoles(t *testing.T, nodes []*agent.Agent) (leader, follower *agent.Agent) {
	testutil.Eventually(t, testTimeout, func() error {
		i := slices.IndexFunc(nodes, func(n *agent.Agent) bool { return n.View().IsLeader })
		if i < 0 {
			return fmt.Errorf("none of %d nodes leads", len(nodes))
		}
		leader = nodes[i]
		for _, p := range leader.View().Peers {
			n := nodes[slices.IndexFunc(nodes, func(n *agent.Agent) bool { return n.ID() == p.ID })]
			if v := n.View(); !v.Ready || v.LeaderID != leader.ID() {
				return fmt.Errorf("%s is not ready", p.ID)
			}
			if n != leader {
				follower = n
			}
		}
		return nil
	})
	return leader, follower
}

// forwardPort returns an address that leads to a hidden node.
// With several addresses, it takes them in turn, as a load balancer does.
func forwardPort(t *testing.T, to ...string) string {
	lis := testutil.Listen(t)
	var running sync.WaitGroup
	relay := func(dst, src net.Conn) {
		if _, err := io.Copy(dst, src); err != nil {
			t.Log("the forward has failed:", err)
		}
		_ = dst.(*net.TCPConn).CloseWrite()
	}
	running.Go(func() {
		for i := 0; ; i++ {
			outside, err := lis.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer outside.Close()
				inside, err := dialFromInside(t.Context(), "tcp", to[i%len(to)])
				if err != nil {
					return
				}
				defer inside.Close()
				var requests sync.WaitGroup
				requests.Go(func() { relay(inside, outside) })
				relay(outside, inside)
				requests.Wait()
			})
		}
	})
	t.Cleanup(func() {
		lis.Close()
		running.Wait()
	})
	return lis.Addr().String()
}
