package upstream

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/proxy/route"
)

// maxStreamsPerConn is the most streams that one connection carries. A node limits the calls per connection (1,000
// by default), and further calls wait. Without spare room, a client that opens many tails or uses many
// principals would make all other calls wait.
const maxStreamsPerConn = 500

// conns is a node's first connection plus those added when all are full of streams. Added connections stay
// until the node is closed. Unary calls use the first connection. Calls with route.Lasting are the exception:
// they count as streams.
type conns struct {
	*grpc.ClientConn
	dial func() (*grpc.ClientConn, error)

	mu     sync.Mutex
	closed bool    // guarded by mu
	lanes  []*lane // guarded by mu; the first is ClientConn
}

type lane struct {
	conn *grpc.ClientConn
	n    int // guarded by the conns' mu
}

// NewStream opens a stream on a connection that has room. The stream counts until ctx ends.
func (c *conns) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	l, err := c.place()
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.leave(l) })
	return l.conn.NewStream(ctx, desc, method, opts...)
}

// Invoke makes a unary call.
func (c *conns) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	if !slices.Contains(opts, grpc.CallOption(route.Lasting{})) {
		return c.ClientConn.Invoke(ctx, method, req, reply, opts...)
	}
	l, err := c.place()
	if err != nil {
		return err
	}
	defer c.leave(l)
	return l.conn.Invoke(ctx, method, req, reply, opts...)
}

func (c *conns) leave(l *lane) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.n--
}

func (c *conns) place() (*lane, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lanes == nil {
		c.lanes = []*lane{{conn: c.ClientConn}}
	}
	for _, l := range c.lanes {
		if l.n < maxStreamsPerConn {
			l.n++
			return l, nil
		}
	}
	if c.closed {
		return nil, status.Error(codes.Canceled, "the node's connections are closing")
	}
	conn, err := c.dial()
	if err != nil {
		return nil, err
	}
	l := &lane{conn: conn, n: 1}
	c.lanes = append(c.lanes, l)
	return l, nil
}

// Close closes all connections.
func (c *conns) Close() error {
	c.mu.Lock()
	c.closed = true
	var more []*lane
	if len(c.lanes) > 1 {
		more = c.lanes[1:]
	}
	c.mu.Unlock()
	for _, l := range more {
		_ = l.conn.Close()
	}
	return c.ClientConn.Close()
}
