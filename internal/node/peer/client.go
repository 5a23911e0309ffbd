// Package peer makes all calls from one node to another, and opens Raft's connections.
package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/logd-io/logd/internal/base/net/bulktls"
	"github.com/logd-io/logd/internal/base/net/dial"
	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/nodedir"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// callTimeout limits one call from node to node.
const callTimeout = 5 * time.Second

// maxConns is how many connections a Client keeps. Clusters have fewer nodes than that.
const maxConns = 32

// Config says how a Client connects.
type Config struct {
	ID         string // this node's id
	TLS        *tlsconf.Source
	Revoked    *revoked.File // may be nil
	Names      *dial.Names
	Tracing    *telemetry.Tracing
	Registerer prometheus.Registerer
}

// Client calls other nodes by their ids.
type Client struct {
	Book *nodedir.AddressBook // set it before the first call

	cfg   Config
	calls *telemetry.Calls
	conns pool
}

// New returns a Client without connections.
func New(cfg Config) (c *Client, err error) {
	c = &Client{cfg: cfg}
	c.conns = pool{connect: c.connect, limit: maxConns}
	c.calls, err = telemetry.ClientCalls(cfg.Registerer, nodev1.Node_ServiceDesc)
	return c, err
}

// Close closes the connections that c keeps.
func (c *Client) Close() error { return c.conns.Close() }

// DialRaft opens a connection for Raft to a node, and verifies the peer's name.
func (c *Client) DialRaft(ctx context.Context, id string) (net.Conn, error) {
	addr := c.Book.Address(id)
	if addr == "" {
		return nil, errors.New("gossip has never announced an address for this peer")
	}
	raw, err := c.cfg.Names.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	raw, conf := c.cfg.Revoked.TrackDialled(raw, c.cfg.TLS, c.cfg.TLS.Client(tlsconf.ALPNRaft, tlsconf.RoleStorage, identity.NameOf(id)))
	conn, err := bulktls.Client(ctx, raw, conf)
	if err != nil {
		return nil, errors.Join(tlsconf.Explain(err), raw.Close())
	}
	return conn, nil
}

// connect returns a connection to the node at addr, whose certificate must have the name in id. The
// connection is dialled when it is first used.
func (c *Client) connect(id, addr string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, append(c.cfg.Tracing.DialOptions(),
		grpc.WithTransportCredentials(c.cfg.Revoked.Credentials(c.cfg.TLS, c.cfg.TLS.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, identity.NameOf(id)))),
		c.cfg.Names.DialOption(),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: callTimeout}),
		grpc.WithChainUnaryInterceptor(c.calls.UnaryClient), grpc.WithChainStreamInterceptor(c.calls.StreamClient),
	)...)
}

// callOnce makes one call on a connection of its own.
func (c *Client) callOnce(ctx context.Context, id, addr string, f func(context.Context, nodev1.NodeClient) error) error {
	conn, err := c.connect(id, addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = f(ctx, nodev1.NewNodeClient(conn))
	return errors.Join(err, conn.Close())
}

// call makes one call on the connection that is kept for the node.
func (c *Client) call(ctx context.Context, id string, f func(context.Context, nodev1.NodeClient) error) error {
	return c.conns.call(ctx, id, c.Book.Address(id), f)
}

// Join asks a member's cluster to add this node. If the member names another leader, Join asks
// that one, once. bound is the cluster to which this node already belongs, if any.
func (c *Client) Join(ctx context.Context, id, bound string) (cluster string, err error) {
	addr, err := c.Book.Own()
	if err != nil {
		return "", err
	}
	req := &nodev1.JoinRequest{Id: c.cfg.ID, RpcAddr: addr, ClusterId: bound}
	ask := func(id, addr string) error {
		return c.callOnce(ctx, id, addr, func(ctx context.Context, node nodev1.NodeClient) error {
			resp, err := node.Join(ctx, req)
			cluster = resp.GetClusterId()
			return err
		})
	}
	err = ask(id, c.Book.Address(id))
	info, _ := apierr.From(err)
	if leader := info.Metadata[apierr.KeyLeader]; info.Reason == apierr.ReasonNotLeader && leader != "" && leader != c.cfg.ID {
		if addr := info.Metadata[apierr.KeyAddress]; addr != "" {
			err = ask(leader, addr)
		}
	}
	return cluster, err
}

// Promise asks a node for its promise.
func (c *Client) Promise(ctx context.Context, id string, req *nodev1.PromiseRequest) error {
	return c.callOnce(ctx, id, c.Book.Address(id), func(ctx context.Context, node nodev1.NodeClient) error {
		_, err := node.Promise(ctx, req)
		return err
	})
}

// Stats asks a node for its state.
func (c *Client) Stats(ctx context.Context, id string) (resp *nodev1.StatsResponse, err error) {
	err = c.call(ctx, id, func(ctx context.Context, node nodev1.NodeClient) error {
		resp, err = node.Stats(ctx, &nodev1.StatsRequest{})
		return err
	})
	return resp, err
}

// StatsAt asks the process at addr for its state. Its certificate must have the name in id.
func (c *Client) StatsAt(ctx context.Context, id, addr string) (resp *nodev1.StatsResponse, err error) {
	err = c.callOnce(ctx, id, addr, func(ctx context.Context, node nodev1.NodeClient) error {
		resp, err = node.Stats(ctx, &nodev1.StatsRequest{})
		return err
	})
	return resp, err
}

// Probe returns nil if a node with that id responds, and its disk is above the reserve.
func (c *Client) Probe(ctx context.Context, id string) error {
	st, err := c.Stats(ctx, id)
	switch {
	case err != nil:
		return err
	case st.GetNodeId() != id:
		// A wiped node has the old name and address, but cannot vote for the old id.
		return fmt.Errorf("node %s responded instead of %s", st.GetNodeId(), id)
	case st.GetDiskLow():
		return server.ErrDiskLow
	}
	return nil
}

// FormatOf asks a node for the newest format that it reads.
func (c *Client) FormatOf(ctx context.Context, id string) (uint32, error) {
	st, err := c.awaitStats(ctx, id)
	return st.GetFormat(), err
}

// awaitStats retries Stats until ctx ends.
func (c *Client) awaitStats(ctx context.Context, id string) (*nodev1.StatsResponse, error) {
	for {
		st, err := c.Stats(ctx, id)
		if err == nil {
			return st, nil
		}
		// The node may be starting, or the kept connection may be from before its upgrade.
		if wait.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, err
		}
	}
}

// Compare exchanges the hash of the state at an announced entry with a node. known is false if
// that node has no hash for the entry.
func (c *Client) Compare(ctx context.Context, id string, index, digest uint64) (known bool, theirs uint64, err error) {
	err = c.call(ctx, id, func(ctx context.Context, node nodev1.NodeClient) error {
		resp, err := node.CompareHash(ctx, &nodev1.CompareHashRequest{Index: index, Hash: digest})
		known = resp.GetKnown()
		theirs = resp.GetHash()
		return err
	})
	return known, theirs, err
}

// Leader makes the calls of linearizable reads. It keeps its own connection, which the failure of another call
// cannot close.
type Leader struct {
	client *Client
	conn   pool
}

// NewLeader returns a Leader that connects as c does.
func NewLeader(c *Client) *Leader { return &Leader{c, pool{connect: c.connect, limit: 1}} }

// Close closes the connection.
func (l *Leader) Close() error { return l.conn.Close() }

// ReadIndex asks the leader for the position that it has acknowledged.
func (l *Leader) ReadIndex(ctx context.Context, id string) (record.Position, error) {
	point, err := l.ReadPoint(ctx, id)
	return point.Position, err
}

// ReadPoint asks the leader for the point that a linearizable read has to reach.
func (l *Leader) ReadPoint(ctx context.Context, id string) (point server.ReadPoint, err error) {
	addr := l.client.Book.Address(id)
	if addr == "" {
		return point, fmt.Errorf("the address of %s is not known", id)
	}
	conn, err := l.conn.get(id, addr)
	if err != nil {
		return point, err
	}
	resp, err := nodev1.NewNodeClient(conn).ReadIndex(ctx, &nodev1.ReadIndexRequest{})
	if err != nil && apierr.ReasonOf(err) == "" && !errors.Is(ctx.Err(), context.Canceled) {
		// The transport has failed. On the same connection, gRPC's backoff would delay the next reads.
		l.conn.drop(id, conn)
	}
	return server.ReadPoint{Position: record.Position(resp.GetPosition()), TopicChanges: resp.GetTopicChanges()}, err
}
