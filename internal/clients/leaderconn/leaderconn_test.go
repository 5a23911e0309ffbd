package leaderconn_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

const timeout = 15 * time.Second

// cluster is three fake nodes in virtual time. A node's id is like n1, and it advertises n1:8400.
type cluster struct {
	*testing.T
	servers   map[string]*grpc.Server
	listeners map[string]*bufconn.Listener

	mu          sync.Mutex
	leader      string   // "": none
	isForwarded bool     // this machine reaches only n1, at the address "forwarded"
	afterWrite  error    // the leader fails with this after it has written
	isHung      bool     // the leader does not respond after it has written
	writers     []string // the node of each write
	conns       int      // open connections from this machine
}

func withCluster(t *testing.T, leader string, test func(*cluster)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := &cluster{T: t, leader: leader, servers: map[string]*grpc.Server{}, listeners: map[string]*bufconn.Listener{}}
		for _, id := range []string{"n1", "n2", "n3"} {
			c.servers[id], c.listeners[id] = grpc.NewServer(), bufconn.Listen(1<<16)
			logv1.RegisterLogServer(c.servers[id], &node{cluster: c, id: id})
			nodev1.RegisterNodeServer(c.servers[id], &node{cluster: c, id: id})
			testutil.Serve(t, c.servers[id], c.listeners[id])
		}
		test(c)
	})
}

func (c *cluster) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *cluster) elect(leader string) { c.change(func() { c.leader = leader }) }

func (c *cluster) requireWriters(want ...string) {
	c.Helper()
	c.change(func() { require.Equal(c, want, c.writers) })
}

func (c *cluster) requireConns(want int) {
	c.Helper()
	synctest.Wait()
	c.change(func() { require.Equal(c, want, c.conns) })
}

// conn is a connection from this machine.
type conn struct {
	net.Conn
	id      string
	onClose func()
}

func (c conn) RemoteAddr() net.Addr { return &net.UnixAddr{Name: c.id + ":8400"} }

func (c conn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

func (c *cluster) connect(ctx context.Context, address string) (net.Conn, error) {
	id, _, _ := strings.Cut(strings.TrimPrefix(address, "unix:///"), ":")
	var isForwarded bool
	c.change(func() { isForwarded = c.isForwarded })
	if id == "forwarded" {
		id = "n1"
	} else if isForwarded { // packets to an advertised address are lost
		<-ctx.Done()
		return nil, ctx.Err()
	}
	raw, err := c.listeners[id].DialContext(ctx)
	if err != nil {
		return nil, err
	}
	c.change(func() { c.conns++ })
	return conn{raw, id, sync.OnceFunc(func() { c.change(func() { c.conns-- }) })}, nil
}

func (c *cluster) dial(addresses ...string) *leaderconn.Client {
	leader, err := leaderconn.Dial(leaderconn.Config{
		Addresses: addresses, Timeout: timeout, ConnectTimeout: 2 * time.Second, Dialer: c.connect,
		NewClient: func(address string, opts ...grpc.DialOption) (*client.Client, error) {
			// The name of a socket needs no lookup.
			return client.Dial("/"+address, nil, append([]grpc.DialOption{grpc.WithContextDialer(c.connect)}, opts...)...)
		},
	})
	require.NoError(c, err)
	c.Cleanup(func() { _ = leader.Close() })
	return leader
}

// write makes a call that is not idempotent.
func (c *cluster) write(leader *leaderconn.Client) error {
	return leader.Do(c.Context(), func(ctx context.Context) error {
		_, err := leader.Produce(ctx, &logv1.Record{})
		return err
	})
}

// writeIdempotently gives each attempt the whole timeout.
func (c *cluster) writeIdempotently(leader *leaderconn.Client) error {
	return leader.Retry(c.Context(), apierr.CanRetryIdempotent, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := leader.Produce(ctx, &logv1.Record{})
		return err
	})
}

type node struct {
	logv1.UnimplementedLogServer
	nodev1.UnimplementedNodeServer
	*cluster
	id string
}

func (n *node) Produce(ctx context.Context, _ *logv1.ProduceRequest) (_ *logv1.ProduceResponse, err error) {
	isHung := false
	n.change(func() {
		switch n.leader {
		case n.id:
			n.writers = append(n.writers, n.id)
			isHung, err = n.isHung, n.afterWrite
		case "":
			err = apierr.NotLeader{}
		default:
			err = apierr.NotLeader{Leader: n.leader, Address: n.leader + ":8400"}
		}
	})
	if isHung {
		<-ctx.Done()
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return &logv1.ProduceResponse{}, err
}

func (n *node) ProduceStream(stream logv1.Log_ProduceStreamServer) error {
	for {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		resp, err := n.Produce(stream.Context(), req)
		if err != nil {
			return err
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

func (n *node) GetServers(ctx context.Context, _ *logv1.GetServersRequest) (*logv1.GetServersResponse, error) {
	resp := new(logv1.GetServersResponse)
	n.change(func() {
		for _, id := range []string{"n1", "n2", "n3"} {
			resp.Servers = append(resp.Servers, &logv1.Server{Id: id, RpcAddr: id + ":8400", IsLeader: id == n.leader})
		}
	})
	return resp, grpc.SetHeader(ctx, metadata.Pairs(record.MetadataNode, n.id))
}

func (n *node) Tunnel(stream nodev1.Node_TunnelServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	far, err := n.listeners[first.GetNodeId()].DialContext(stream.Context())
	if err != nil {
		return apierr.NotSent{Why: first.GetNodeId() + " is down"}
	}
	go func() { // ends with the stream
		defer far.Close()
		for req, err := stream.Recv(); err == nil; req, err = stream.Recv() {
			_, _ = far.Write(req.GetData()) // the read below notices a failure
		}
	}()
	var data []byte // the first response has none
	for err == nil && stream.Send(&nodev1.TunnelResponse{Data: data}) == nil {
		data = make([]byte, 1<<10)
		var size int
		size, err = far.Read(data)
		data = data[:size]
	}
	return nil
}

func TestCallsFollowAChangeOfTheLeader(t *testing.T) {
	withCluster(t, "n2", func(c *cluster) {
		leader := c.dial("n1:8400")
		for _, next := range []string{"n2", "n3", "n1"} {
			c.elect(next)
			require.NoError(c, c.write(leader))
			require.Equal(c, next+":8400", leader.Address())
			c.requireConns(1)
		}
		c.requireWriters("n2", "n3", "n1")
		require.NoError(c, leader.Close())
		c.requireConns(0)
	})
}

func TestAWriteWaitsWhileFollowersNameADeadLeader(t *testing.T) {
	withCluster(t, "n2", func(c *cluster) {
		c.servers["n2"].Stop()
		leader := c.dial("n1:8400")
		err := c.write(leader)
		require.Equal(c, apierr.ReasonNotLeader, apierr.ReasonOf(err), "%v", err)
		require.ErrorContains(c, err, "cannot connect to the leader n2: no route to node n2")

		time.AfterFunc(timeout/2, func() { c.elect("n3") })
		require.NoError(c, c.write(leader))
		c.requireWriters("n3")
	})
}

func TestTheLeaderIsReachedThroughOneForwardedPort(t *testing.T) {
	withCluster(t, "n2", func(c *cluster) {
		c.isForwarded = true
		leader := c.dial("forwarded:1")
		require.NoError(c, c.write(leader))
		c.elect("n3")
		require.NoError(c, c.write(leader))
		c.requireWriters("n2", "n3")
		c.requireConns(1)
	})
}

func TestWithoutALeaderCallsFailAfterTheTimeout(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		leader := c.dial("n1:8400")
		find := func(leader *leaderconn.Client) error { return leader.Find(c.Context()) }
		for _, call := range []func(*leaderconn.Client) error{c.write, c.writeIdempotently, find} {
			began := time.Now()
			err := call(leader)
			require.Equal(c, apierr.ReasonNotLeader, apierr.ReasonOf(err), "%v", err)
			require.InDelta(c, timeout, time.Since(began), float64(time.Second))
		}
		c.requireWriters()
	})
}

func TestAWriteIsNeitherRepeatedNorReportedAsRefusedAfterAnUnknownOutcome(t *testing.T) {
	for name, fail := range map[string]func(*cluster){
		"the leader says so":    func(c *cluster) { c.afterWrite = apierr.OutcomeUnknown{} },
		"the leader hangs":      func(c *cluster) { c.isHung = true },
		"the connection breaks": func(c *cluster) { c.isHung = true; time.AfterFunc(time.Second, c.servers["n2"].Stop) },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, "n2", func(c *cluster) {
				fail(c)
				err := c.write(c.dial("n1:8400"))
				require.False(c, apierr.CanRetry(err), "%v", err)
				require.True(c, apierr.CanRetryIdempotent(err), "%v", err)
				c.requireWriters("n2")
			})
		})
	}
}

func TestAWrongAddressAndALimitAreReportedAtOnce(t *testing.T) {
	withCluster(t, "n2", func(c *cluster) {
		began := time.Now()
		c.servers["n1"].Stop()
		require.True(c, apierr.Unreached(c.write(c.dial("n1:8400"))))
		c.afterWrite = apierr.Overloaded{}
		require.Equal(c, apierr.ReasonOverloaded, apierr.ReasonOf(c.write(c.dial("n2:8400"))))
		require.Zero(c, time.Since(began))
	})
}

func TestIdempotentCallsOutlastTheConfiguredServer(t *testing.T) {
	for name, learn := range map[string]func(*cluster, *leaderconn.Client){
		"learned":    func(c *cluster, leader *leaderconn.Client) { leader.LearnServers(c.Context()) },
		"remembered": func(_ *cluster, leader *leaderconn.Client) { leader.Remember([]string{"n2:8400"}) },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, "n3", func(c *cluster) {
				leader := c.dial("n1:8400")
				learn(c, leader)
				c.servers["n1"].Stop()
				require.NoError(c, c.writeIdempotently(leader))
				c.requireWriters("n3")
			})
		})
	}
}

func TestEachAddressHasATurnAlthoughSilentOnesUseUpTheTimeout(t *testing.T) {
	withCluster(t, "n1", func(c *cluster) {
		c.isForwarded = true
		require.NoError(c, c.writeIdempotently(c.dial("n2:8400", "n3:8400", "forwarded:1")))
		c.requireWriters("n1")
	})
}

func TestAStreamBeginsAtTheLeaderAndKeepsItsConnection(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		leader := c.dial("n1:8400")
		time.AfterFunc(timeout/2, func() { c.elect("n2") })
		require.NoError(c, leader.Find(c.Context()))
		stream, err := logv1.NewLogClient(leader.Conn()).ProduceStream(c.Context())
		require.NoError(c, err)
		send := func() error {
			require.NoError(c, stream.Send(&logv1.ProduceRequest{}))
			_, err := stream.Recv()
			return err
		}
		require.NoError(c, send())

		c.elect("n3")
		require.NoError(c, c.write(leader))
		c.requireConns(2)
		require.Equal(c, apierr.ReasonNotLeader, apierr.ReasonOf(send()), "the move has not cancelled the stream")
		c.requireConns(1)

		stream, err = logv1.NewLogClient(leader.Conn()).ProduceStream(c.Context())
		require.NoError(c, err)
		c.elect("n1")
		require.Error(c, send())
		require.Equal(c, "n1:8400", leader.Address(), "the end of a stream moves the client too")
		c.requireWriters("n2", "n3")
	})
}
