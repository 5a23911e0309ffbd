package devcluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

const timeout = 90 * time.Second

// withOwnPorts returns opt, changed so that each node has ports that no other socket takes while the node is down.
func withOwnPorts(t testing.TB, opt devcluster.Options) devcluster.Options {
	configure := opt.Configure
	opt.AnyPort, opt.Heartbeat = true, max(opt.Heartbeat, time.Second)
	opt.Configure = func(c *config.Node) {
		c.Ports.RPC, c.Ports.Gossip, c.Ports.Admin = testutil.NodePorts(t)
		if configure != nil {
			configure(c)
		}
	}
	return opt
}

func start(t *testing.T, opt devcluster.Options) *devcluster.Cluster {
	t.Helper()
	if testing.Verbose() {
		opt.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: os.Stderr})
	}
	c, err := devcluster.Start(withOwnPorts(t, opt))
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, c.Close())
		select {
		case err := <-c.Failed():
			require.NoError(t, err)
		default:
		}
	})
	return c
}

func leader(t *testing.T, c *devcluster.Cluster) (n *devcluster.Node) {
	t.Helper()
	testutil.Eventually(t, timeout, func() error {
		n = c.Leader()
		if n == nil {
			return errors.New("no leader")
		}
		return nil
	})
	return n
}

func proxyClient(t *testing.T, c *devcluster.Cluster) logv1.LogClient {
	t.Helper()
	return logv1.NewLogClient(testutil.Dial(t, c.Proxy(), nil))
}

func produce(t *testing.T, c logv1.LogClient, n int) (offsets []uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for i := range n {
		resp, err := c.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: fmt.Appendf(nil, "record %d", i)}}, grpc.WaitForReady(true))
		require.NoError(t, err)
		offsets = append(offsets, resp.GetOffset())
	}
	return offsets
}

func TestKillAndRevive(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	first := leader(t, c)
	proxyClient := proxyClient(t, c)
	require.Equal(t, []uint64{0, 1, 2}, produce(t, proxyClient, 3))

	require.NoError(t, first.Kill())
	require.False(t, first.Running())
	require.Error(t, first.Kill())
	require.Equal(t, []uint64{3, 4, 5}, produce(t, proxyClient, 3))
	second := leader(t, c)
	require.NotSame(t, first, second)

	addr := second.Addr()
	require.NoError(t, first.Revive())
	require.Error(t, first.Revive())
	testutil.Eventually(t, timeout, func() error {
		if v := first.Agent().View(); !v.Ready {
			return fmt.Errorf("%s is not ready: %+v", first.Name, v)
		}
		return nil
	})
	require.Equal(t, addr, second.Addr())
	require.Equal(t, []uint64{6, 7, 8}, produce(t, proxyClient, 3))
}

func TestPartitionedLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	old := leader(t, c)
	proxyClient := proxyClient(t, c)
	produce(t, proxyClient, 3)
	old.Partition()
	require.True(t, old.Partitioned())
	require.Equal(t, []uint64{3, 4, 5}, produce(t, proxyClient, 3))
	old.Heal()
	testutil.Eventually(t, timeout, func() error {
		if v := old.Agent().View(); v.LeaderID == "" || v.LeaderID == old.Agent().ID() {
			return fmt.Errorf("%s does not follow: %+v", old.Name, v)
		}
		return nil
	})
	require.Equal(t, []uint64{6}, produce(t, proxyClient, 1))
}

// A cluster restarts from its folder, on its old ports.
func TestAClusterRestartsFromItsDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, err := devcluster.Start(withOwnPorts(t, devcluster.Options{Dir: dir, Nodes: 1}))
	require.NoError(t, err)
	leader(t, c)
	addr := c.Nodes()[0].Addr()
	produce(t, proxyClient(t, c), 5)
	require.NoError(t, c.Close())

	c = start(t, devcluster.Options{Dir: dir, Nodes: 1, Configure: func(n *config.Node) { n.Ports = config.Ports{} }})
	require.Equal(t, addr, c.Nodes()[0].Addr())
	require.Equal(t, []uint64{5}, produce(t, proxyClient(t, c), 1))
}

func TestOptionsAreChecked(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]devcluster.Options{
		"too many nodes":    {Nodes: 100},
		"ports above 65535": {PortBase: 65530},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := devcluster.Start(opt)
			require.Error(t, err)
		})
	}
}

// The default policy loads and admits only the principals that it names. An edit takes effect at the
// next reload.
func TestAClusterHasAPolicy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, err := devcluster.Start(devcluster.Options{Dir: dir, Nodes: 1, AnyPort: true, Heartbeat: time.Second})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	file := filepath.Join(dir, "policy.csv")
	require.NoError(t, authz.Verify(authz.Files{Policy: file}))
	conn := dialNode(t, c, c.Nodes()[0], tlsconf.RoleClient)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	produce := func() codes.Code {
		_, err := logv1.NewLogClient(conn).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("x")}})
		return status.Code(err)
	}
	require.Eventually(t, func() bool { return produce() == codes.OK }, time.Minute, 20*time.Millisecond)
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(text), "p, client, *, produce\n", "", 1)), 0o600))
	n := c.Nodes()[0]
	_, err = n.Agent().Reload(func() (config.Node, error) { return n.Config(), nil })
	require.NoError(t, err)
	require.Equal(t, codes.PermissionDenied, produce())
}
