package agent

import (
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/logd-io/logd/internal/net/bulktls"
	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/identity"
	"github.com/logd-io/logd/pkg/server"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// peerTimeout limits one call from node to node.
const peerTimeout = 5 * time.Second

// handshake begins TLS on raw and verifies that the peer is the node with that name. If that
// fails, it closes raw.
func (a *Agent) handshake(ctx context.Context, raw net.Conn, alpn, name string) (net.Conn, error) {
	conn, err := bulktls.Client(ctx, raw, a.tls.Client(alpn, tlsconf.RoleStorage, name))
	if err != nil {
		return nil, errors.Join(tlsconf.Explain(err), raw.Close())
	}
	return conn, nil
}

// connect returns a connection to the node at addr, whose certificate must have that name. The
// connection is dialled when it is first used.
func (a *Agent) connect(addr, name string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, append(a.deps.Tracing.DialOptions(),
		grpc.WithTransportCredentials(credentials.NewTLS(a.tls.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, name))),
		a.names.DialOption(),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: peerTimeout}),
		grpc.WithChainUnaryInterceptor(a.calls.UnaryClient), grpc.WithChainStreamInterceptor(a.calls.StreamClient),
	)...)
}

// call connects to the node at addr, whose certificate must have that name, and makes one call.
func (a *Agent) call(ctx context.Context, addr, name string, f func(context.Context, nodev1.NodeClient) error) error {
	conn, err := a.connect(addr, name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	err = f(ctx, nodev1.NewNodeClient(conn))
	return errors.Join(err, conn.Close())
}

// join asks a member's cluster to add this node. If the member names another leader, join asks
// that one, once.
func (a *Agent) join(ctx context.Context, id string) (cluster string, err error) {
	addr, err := a.advertised(a.addrs.RPC)
	if err != nil {
		return "", err
	}
	req := &nodev1.JoinRequest{Id: a.id, RpcAddr: addr, ClusterId: a.replica.View().ClusterID}
	ask := func(id, addr string) error {
		return a.call(ctx, addr, identity.NameOf(id), func(ctx context.Context, c nodev1.NodeClient) error {
			resp, err := c.Join(ctx, req)
			cluster = resp.GetClusterId()
			return err
		})
	}
	err = ask(id, a.address(id))
	info, _ := apierr.From(err)
	if leader := info.Metadata[apierr.KeyLeader]; info.Reason == apierr.ReasonNotLeader && leader != "" && leader != a.id {
		if addr := info.Metadata[apierr.KeyAddress]; addr != "" {
			err = ask(leader, addr)
		}
	}
	return cluster, err
}

// promise asks a node for its promise.
func (a *Agent) promise(ctx context.Context, id string, req *nodev1.PromiseRequest) error {
	return a.call(ctx, a.address(id), identity.NameOf(id), func(ctx context.Context, c nodev1.NodeClient) error {
		_, err := c.Promise(ctx, req)
		return err
	})
}

// stats asks a node for its state.
func (a *Agent) stats(ctx context.Context, id string) (resp *nodev1.StatsResponse, err error) {
	err = a.callPeer(ctx, id, func(ctx context.Context, c nodev1.NodeClient) error {
		resp, err = c.Stats(ctx, &nodev1.StatsRequest{})
		return err
	})
	return resp, err
}

// formatOf asks a node for the newest format that it reads.
func (a *Agent) formatOf(ctx context.Context, id string) (uint32, error) {
	for {
		st, err := a.stats(ctx, id)
		if err == nil {
			return st.GetFormat(), nil
		}
		// The node may be starting, or the kept connection may be from before its upgrade.
		if wait.Sleep(ctx, 100*time.Millisecond) != nil {
			return 0, err
		}
	}
}

// compare exchanges the hash of the state at an announced entry with a node. known is false if
// that node has no hash for the entry.
func (a *Agent) compare(ctx context.Context, id string, index, digest uint64) (known bool, theirs uint64, err error) {
	err = a.callPeer(ctx, id, func(ctx context.Context, c nodev1.NodeClient) error {
		resp, err := c.CompareHash(ctx, &nodev1.CompareHashRequest{Index: index, Hash: digest})
		known, theirs = resp.GetKnown(), resp.GetHash()
		return err
	})
	return known, theirs, err
}

// announceInterval converts the configured interval of announcements for the replica: 0 (off) becomes -1.
func announceInterval(configured time.Duration) time.Duration {
	if configured == 0 {
		return -1
	}
	return configured
}

// submitter adapts the replica to the server's interface.
type submitter struct{ *replica.Replica }

func (s submitter) Submit(b replica.Batch) (server.PendingBatch, error) { return s.Replica.Submit(b) }
