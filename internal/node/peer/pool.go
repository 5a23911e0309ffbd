package peer

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// pool keeps connections to the nodes that this node calls repeatedly, since a handshake costs more than a call.
type pool struct {
	connect func(id, addr string) (*grpc.ClientConn, error)
	limit   int // a connection beyond this number replaces another

	mu     sync.Mutex
	conns  map[string]*pooledConn // by node id; guarded by mu
	closed bool                   // guarded by mu; once it is true, no connection is opened
}

type pooledConn struct {
	*grpc.ClientConn
	addr    string
	created time.Time
}

// get returns a connection to a node. It stays open until drop or Close.
func (p *pool) get(id, addr string) (*pooledConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.conns[id]
	if c != nil && c.addr == addr {
		return c, nil
	}
	if p.closed {
		return nil, errors.New("the agent has stopped")
	}
	conn, err := p.connect(id, addr)
	if err != nil {
		return nil, err
	}
	if c != nil {
		_ = c.Close() // the node has moved
	}
	for other, c := range p.conns {
		if len(p.conns) < p.limit {
			break
		}
		_ = c.Close()
		delete(p.conns, other)
	}
	if p.conns == nil {
		p.conns = map[string]*pooledConn{}
	}
	c = &pooledConn{conn, addr, time.Now()}
	p.conns[id] = c
	return c, nil
}

// drop closes a connection on which a call has failed, so that the next call dials at once. gRPC
// would wait longer after each failure.
func (p *pool) drop(id string, c *pooledConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Another call may have replaced the connection already, and the new one must stay.
	if p.conns[id] == c {
		delete(p.conns, id)
		_ = c.Close()
	}
}

// Close closes all connections.
func (p *pool) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var errs []error
	for _, c := range p.conns {
		errs = append(errs, c.Close())
	}
	clear(p.conns)
	return errors.Join(errs...)
}

// call calls a node on the connection that is kept for it, and drops the connection if the call fails. The exception is
// a call that is cancelled or times out on a connection younger than callTimeout. Otherwise callers with short
// deadlines would abort every handshake with a distant node.
func (p *pool) call(ctx context.Context, id, addr string, f func(context.Context, nodev1.NodeClient) error) error {
	conn, err := p.get(id, addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = f(ctx, nodev1.NewNodeClient(conn))
	deadline, _ := ctx.Deadline()
	gaveUp := ctx.Err() != nil || !time.Now().Before(deadline) // gRPC may notice the deadline before ctx does
	if err != nil && (!gaveUp || time.Since(conn.created) >= callTimeout) {
		p.drop(id, conn)
	}
	return err
}
