package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/identity"
	"github.com/logd-io/logd/pkg/server"
)

// leaderConn keeps a connection to the leader, so that a linearizable read costs no handshake.
type leaderConn struct {
	mu       sync.Mutex
	id, addr string           // the node at the other end of conn; guarded by mu
	conn     *grpc.ClientConn // guarded by mu; may be nil
	closed   bool             // guarded by mu; once it is true, no connection is opened
}

// get returns the connection to that node. If there is none, connect makes it.
func (l *leaderConn) get(id, addr string, connect func(addr, name string) (*grpc.ClientConn, error)) (*grpc.ClientConn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrClosed
	}
	if l.conn != nil && l.id == id && l.addr == addr {
		return l.conn, nil
	}
	conn, err := connect(addr, identity.NameOf(id))
	if err != nil {
		return nil, err
	}
	if l.conn != nil {
		_ = l.conn.Close() // the leader or its address has changed
	}
	l.id, l.addr, l.conn = id, addr, conn
	return conn, nil
}

// drop closes conn if it is still the kept connection.
func (l *leaderConn) drop(conn *grpc.ClientConn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != conn || conn == nil {
		return nil
	}
	l.conn = nil
	return conn.Close()
}

// Close closes the connection for good.
func (l *leaderConn) Close() error {
	l.mu.Lock()
	conn := l.conn
	l.closed = true
	l.mu.Unlock()
	return l.drop(conn)
}

// readIndex asks the leader for the position that it has acknowledged.
func (a *Agent) readIndex(ctx context.Context, id string) (record.Position, error) {
	point, err := a.readPoint(ctx, id)
	return point.Position, err
}

// readPoint asks the leader for the point that a linearizable read has to reach. It drops a
// connection that failed: gRPC would wait longer after each failure before it tries again.
func (a *Agent) readPoint(ctx context.Context, id string) (point server.ReadPoint, err error) {
	addr := a.address(id)
	if addr == "" {
		return point, fmt.Errorf("the address of %s is not known", id)
	}
	conn, err := a.leader.get(id, addr, a.connect)
	if err != nil {
		return point, err
	}
	resp, err := nodev1.NewNodeClient(conn).ReadIndex(ctx, &nodev1.ReadIndexRequest{})
	if err != nil && apierr.ReasonOf(err) == "" && !errors.Is(ctx.Err(), context.Canceled) {
		err = errors.Join(err, a.leader.drop(conn))
	}
	return server.ReadPoint{Position: record.Position(resp.GetPosition()), TopicChanges: resp.GetTopicChanges()}, err
}
