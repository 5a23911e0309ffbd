package main

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// steadyHeartbeat is longer than the default, so that a busy machine does not change the leader during a measurement.
const steadyHeartbeat = time.Second

// The host numbers of other programs in a cluster's network. NATS and etcd take three each.
const (
	nginxHost   = 201
	haproxyHost = 202
	tunnelHost  = 203
	natsHost    = 211
	etcdHost    = 221
)

// cluster is three nodes and a proxy, with the roles that they had at the start.
type cluster struct {
	*harness.Cluster
	proxy     *harness.Proxy
	leader    *harness.Node
	followers []*harness.Node
}

// up starts a cluster that lasts until the end of the scope. Its files are in a new folder below opt.Dir.
func (b *bench) up(ctx context.Context, opt harness.Options) *cluster {
	opt.Bin, opt.Dir = cmp.Or(opt.Bin, b.bin), b.tempDir(cmp.Or(opt.Dir, b.dir))
	opt.Heartbeat = cmp.Or(opt.Heartbeat, steadyHeartbeat)
	c, proxy, leader, err := harness.Up(ctx, opt)
	check(err)
	b.cleanup(c.Close)
	return &cluster{c, proxy, leader, without(c.Nodes, leader)}
}

func without(nodes []*harness.Node, n *harness.Node) []*harness.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(other *harness.Node) bool { return other == n })
}

// nodes returns the nodes' processes, the leader first.
func (c *cluster) nodes() []*harness.Process {
	return []*harness.Process{c.leader.Process, c.followers[0].Process, c.followers[1].Process}
}

// start runs another program beside a cluster until the end of the scope.
func (b *bench) start(c *cluster, name, path string, args ...string) *harness.Process {
	p := &harness.Process{Name: name, Path: path, Args: args, Log: filepath.Join(c.Dir(), name+".log")}
	check(p.Start())
	b.cleanup(p.Close)
	return p
}

// writeFile adds a file to the cluster's folder, and returns its path.
func (c *cluster) writeFile(name string, content []byte) string {
	path := filepath.Join(c.Dir(), name)
	check(os.WriteFile(path, content, 0o600))
	return path
}

type dialer func() (*grpc.ClientConn, error)

func (c *cluster) mutualTLS(n *harness.Node) dialer {
	return func() (*grpc.ClientConn, error) { return c.Dial("client", n) }
}

func plaintext(addr string) dialer {
	return func() (*grpc.ClientConn, error) { return harness.Naive(addr) }
}

// connect returns a connection that has had a response, and lasts until the end of the scope.
func (b *bench) connect(ctx context.Context, dial dialer) *grpc.ClientConn {
	conn := must(dial())
	b.cleanup(conn.Close)
	await(ctx, "a response from "+conn.Target(), func(ctx context.Context) error {
		_, err := logv1.NewLogClient(conn).GetOffsets(ctx, &logv1.GetOffsetsRequest{})
		return err
	})
	return conn
}

// await calls try until it succeeds. Each try has a deadline, because a system without a leader may not respond at all.
func await(ctx context.Context, what string, try func(context.Context) error) {
	check(harness.Within(ctx, 2*time.Minute, what, func() error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return try(ctx)
	}))
}
