package deletions

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// cluster is a set of whole nodes, with their disks and network in memory.
type cluster struct {
	t       *testing.T
	site    int // tells the addresses of several clusters apart
	network *network
	ca      *tlstest.CA
	admin   *tlsconf.Source
	certs   tlsconf.Files // those of admin
	nodes   []*node
	log     testutil.Log

	firstFormat int
}

type node struct {
	*voter
	disk *memfs.FS
	skew atomic.Int64 // by how many nanoseconds its clock is ahead

	agent   *agent.Agent // nil while the node is down
	client  *client.Client
	metrics *prometheus.Registry
	drain   context.CancelFunc
	ended   chan error // the result of Run
}

func (n *node) isDown() bool { return n.agent == nil }

func startCluster(t *testing.T, voters, firstFormat int) *cluster {
	c := newCluster(t, 0, voters, firstFormat)
	t.Cleanup(func() {
		c.close()
		time.Sleep(time.Minute) // goroutines that sleep must end before the bubble does
	})
	for _, n := range c.nodes {
		c.start(n)
	}
	return c
}

// newCluster returns a cluster whose nodes are down.
func newCluster(t *testing.T, site, voters, firstFormat int) *cluster {
	c := &cluster{t: t, site: site, firstFormat: firstFormat, network: &network{listeners: map[string]*bufconn.Listener{}}}
	policyFile := filepath.Join(t.TempDir(), "policy.csv")
	require.NoError(t, os.WriteFile(policyFile, []byte(policy), 0o600))
	for i := range voters {
		file := config.DefaultNode()
		file.Name = fmt.Sprint("node", i+1)
		file.DataDir = "/data"
		file.BindAddr = fmt.Sprintf("127.0.%d.%d", site, i+1)
		file.ACL.Policy = policyFile
		file.BootstrapExpect = voters
		file.RetryJoin = []string{fmt.Sprintf("127.0.%d.1:8401", site)}
		file.GossipKey = membership.GenerateKey()
		file.Raft.HeartbeatTimeout = 3 * time.Second // heartbeats are most of the cost of virtual time
		file.Log.SegmentSize = 64 * config.KiB
		file.Log.CacheSize = config.MiB
		file.Log.ScrubRate = 0
		c.nodes = append(c.nodes, &node{voter: &voter{file: &file}, disk: memfs.New()})
	}
	c.issueCertificates()
	return c
}

func (c *cluster) close() {
	for _, n := range c.running() {
		c.kill(n)
	}
}

func (c *cluster) restart() {
	for _, n := range c.running() {
		c.stop(n)
		c.start(n)
	}
}

// issueCertificates gives the nodes and the client certificates for an hour. All nodes are down.
func (c *cluster) issueCertificates() {
	c.ca = tlstest.NewCA(c.t, "test")
	c.certs = c.ca.Files(c.t, tlsconf.RoleAdmin, admin)
	var err error
	c.admin, err = tlsconf.Load(c.certs)
	require.NoError(c.t, err)
	for _, n := range c.nodes {
		certs := c.ca.Files(c.t, tlsconf.RoleStorage, n.file.Name)
		n.file = new(changed(*n.file, change{"TLS": config.TLS{CAFile: certs.CA, CertFile: certs.Cert, KeyFile: certs.Key}}))
		require.NoError(c.t, n.file.Validate())
	}
}

func (c *cluster) running() []*node { return slices.DeleteFunc(slices.Clone(c.nodes), (*node).isDown) }

func (c *cluster) start(n *node) {
	n.metrics = prometheus.NewRegistry()
	a, err := agent.Open(*n.file, agent.Deps{
		Logger:   hclog.New(&hclog.LoggerOptions{Name: n.file.Name, Output: &c.log, TimeFormat: timeFormat, TimeFn: func() time.Time { return time.Now().UTC() }}),
		Registry: n.metrics, FS: n.disk, Listen: c.network.listen, Dial: c.network.dial, Gossip: c.network.join, FirstFormat: c.firstFormat,
		Clock: func() time.Time { return time.Now().Add(time.Duration(n.skew.Load())) },
		OpenAdmin: func(o telemetry.AdminOptions) (*telemetry.Admin, error) {
			o.Listen = c.network.listen
			return telemetry.OpenAdmin(o)
		},
	})
	require.NoError(c.t, err)
	ctx, drain := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	n.agent, n.drain, n.ended = a, drain, ended
	n.client = c.dial(n, c.admin)
	go func() {
		defer close(ended)
		ended <- a.Run(ctx)
	}()
}

func (c *cluster) dial(n *node, certs *tlsconf.Source) *client.Client {
	cl, err := client.Dial(n.agent.Addr(), certs.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, n.file.Name),
		grpc.WithStaticStreamWindowSize(4<<20), grpc.WithStaticConnWindowSize(4<<20),
		grpc.WithContextDialer(c.network.dialTCP))
	require.NoError(c.t, err)
	return cl
}

// callAs calls the leader with a principal's certificate.
func (c *cluster) callAs(ctx context.Context, principal string, send func(context.Context, *client.Client) error) error {
	if principal == admin {
		return send(ctx, c.leader().client)
	}
	certs, err := tlsconf.Load(c.ca.Files(c.t, tlsconf.RoleClient, principal))
	require.NoError(c.t, err)
	cl := c.dial(c.leader(), certs)
	defer func() { assert.NoError(c.t, cl.Close()) }()
	return send(ctx, cl)
}

// endpoint returns the settings with which a mirror reaches the nodes.
func (c *cluster) endpoint() config.MirrorCluster {
	e := config.MirrorCluster{TLS: config.TLS{CAFile: c.certs.CA, CertFile: c.certs.Cert, KeyFile: c.certs.Key}}
	for _, n := range c.nodes {
		e.Addresses = append(e.Addresses, net.JoinHostPort(n.file.BindAddr, fmt.Sprint(n.file.Ports.RPC)))
	}
	return e
}

// connect returns the flags with which a command reaches the leader.
func (c *cluster) connect() *cli.Connect {
	return &cli.Connect{
		Address: c.leader().agent.Addr(), Certs: cli.Certs{CACert: c.certs.CA, Cert: c.certs.Cert, Key: c.certs.Key},
		Timeout: callTimeout, Dialer: c.network.dialTCP,
	}
}

// stop ends a node as SIGTERM does.
func (c *cluster) stop(n *node) {
	n.drain()
	assert.NoError(c.t, <-n.ended)
	c.kill(n)
}

func (c *cluster) kill(n *node) {
	assert.Zero(c.t, testutil.Sum(c.t, n.metrics, "logd_replica_retention_refused_total"), "only the second check has kept young records")
	assert.NoError(c.t, n.client.Close())
	assert.NoError(c.t, n.agent.Close())
	n.drain()
	if err := <-n.ended; err != nil {
		assert.ErrorIs(c.t, err, agent.ErrClosed)
	}
	n.agent = nil
}

// leader waits until all running nodes are ready and idle, and one of them leads.
func (c *cluster) leader() *node {
	for range 120 {
		synctest.Wait()
		nodes := c.running()
		i := slices.IndexFunc(nodes, func(n *node) bool { return n.agent.View().IsLeader })
		if i >= 0 && !slices.ContainsFunc(nodes, func(n *node) bool { return len(n.agent.NotReady()) > 0 }) {
			return nodes[i]
		}
		time.Sleep(time.Second)
	}
	c.t.Fatal("the cluster is not ready after two minutes")
	return nil
}
