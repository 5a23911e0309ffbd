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
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

// steadyHeartbeat is longer than the default, so that a busy machine does not change the leader during a measurement.
const steadyHeartbeat = time.Second

// The host numbers of other programs in a cluster's network. NATS and etcd take three each.
const (
	nginxHost    = 201
	haproxyHost  = 202
	tunnelHost   = 203
	listenerHost = 204
	natsHost     = 211
	etcdHost     = 221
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

type dialer func() (*client.Client, error)

// as connects to a node with the named certificate.
func (c *cluster) as(cert string, n *harness.Node) dialer {
	return func() (*client.Client, error) {
		conf, err := c.TLS(cert, n, tlsconf.ALPNgRPC)
		if err != nil {
			return nil, err
		}
		return client.Dial(n.RPC, conf)
	}
}

func (c *cluster) mutualTLS(n *harness.Node) dialer { return c.as("client", n) }

func plaintext(addr string) dialer {
	return func() (*client.Client, error) { return client.Dial(addr, nil) }
}

// client returns a client that has had a response, and lasts until the end of the scope.
func (b *bench) client(ctx context.Context, dial dialer) *client.Client {
	c := must(dial())
	b.cleanup(c.Close)
	await(ctx, "a response from "+c.Conn().Target(), func(ctx context.Context) error {
		_, err := logv1.NewLogClient(c.Conn()).GetOffsets(ctx, &logv1.GetOffsetsRequest{})
		return err
	})
	return c
}

// connect returns the connection of a new client.
func (b *bench) connect(ctx context.Context, dial dialer) *grpc.ClientConn {
	return b.client(ctx, dial).Conn()
}

// delayPacking keeps a topic's records in the log until packAll, so that no packing runs during another system's turn.
// A leader does not pack what retention will delete within an hour.
func (c *cluster) delayPacking(ctx context.Context, topic string) {
	admin := must(c.as("admin", c.leader)())
	defer admin.Close()
	must(admin.Topic(topic).Ensure(ctx, client.TopicSettings{RetainAge: new(time.Hour)}))
}

// upUnpacked starts a cluster that does not pack its default topic.
func (b *bench) upUnpacked(ctx context.Context) *cluster {
	c := b.up(ctx, harness.Options{})
	c.delayPacking(ctx, "default")
	return c
}

// await calls try until it succeeds. Each try has a deadline, because a system without a leader may not respond at all.
func await(ctx context.Context, what string, try func(context.Context) error) {
	check(harness.Within(ctx, 2*time.Minute, what, func() error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return try(ctx)
	}))
}
