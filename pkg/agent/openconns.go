package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// maxOpenConns is how many connections are kept. Clusters have fewer nodes than that.
const maxOpenConns = 32

// openConns keeps connections to the nodes that this node calls repeatedly, since a handshake costs more than a call.
type openConns struct {
	connect func(addr, name string) (*grpc.ClientConn, error)

	mu     sync.Mutex
	conns  map[string]*openConn // by node id; guarded by mu
	closed bool                 // guarded by mu; once it is true, no connection is opened
}

type openConn struct {
	*grpc.ClientConn
	addr    string
	created time.Time
}

// get returns a connection to a node. It stays open until drop or Close.
func (k *openConns) get(id, addr string) (*openConn, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.conns[id]
	if c != nil && c.addr == addr {
		return c, nil
	}
	if k.closed {
		return nil, errors.New("the agent has ended")
	}
	conn, err := k.connect(addr, identity.NameOf(id))
	if err != nil {
		return nil, err
	}
	if c != nil {
		_ = c.Close() // the node has moved
	}
	for other, c := range k.conns {
		if len(k.conns) < maxOpenConns {
			break
		}
		_ = c.Close()
		delete(k.conns, other)
	}
	c = &openConn{conn, addr, time.Now()}
	k.conns[id] = c
	return c, nil
}

// drop closes a connection on which a call has failed, so that the next call dials at once. gRPC
// would wait longer after each failure.
func (k *openConns) drop(id string, c *openConn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.conns[id] == c {
		delete(k.conns, id)
		_ = c.Close()
	}
}

// Close closes all connections.
func (k *openConns) Close() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	var errs []error
	for _, c := range k.conns {
		errs = append(errs, c.Close())
	}
	clear(k.conns)
	return errors.Join(errs...)
}

// call calls a node on the connection that is kept for it, and drops the connection if the call fails. The exception is
// a call that is cancelled or times out on a connection younger than peerTimeout. Otherwise callers with short
// deadlines would abort every handshake with a distant node.
func (k *openConns) call(ctx context.Context, id, addr string, f func(context.Context, nodev1.NodeClient) error) error {
	conn, err := k.get(id, addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	err = f(ctx, nodev1.NewNodeClient(conn))
	deadline, _ := ctx.Deadline()
	gaveUp := ctx.Err() != nil || !time.Now().Before(deadline) // gRPC may notice the deadline before ctx does
	if err != nil && (!gaveUp || time.Since(conn.created) >= peerTimeout) {
		k.drop(id, conn)
	}
	return err
}

// callPeer calls the node with that id.
func (a *Agent) callPeer(ctx context.Context, id string, f func(context.Context, nodev1.NodeClient) error) error {
	return a.conns.call(ctx, id, a.address(id), f)
}
