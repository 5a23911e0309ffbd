package upstream

import (
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/routing/route"
)

// maxStreamsPerConn is the most streams that one connection carries. A node limits the calls per connection.
// Without spare capacity, a client that opens many tails or uses many principals would keep out all other calls.
const maxStreamsPerConn = 500

// connSet is a node's first connection plus the connections added when all are full of streams. Added connections stay
// until the node is closed or renewed. Unary calls use the first connection. Calls with route.LongRunningOption are the
// exception: they count as streams.
type connSet struct {
	dial func() (*grpc.ClientConn, error)

	mu      sync.Mutex
	closed  bool           // guarded by mu
	conns   []*countedConn // guarded by mu; never empty
	next    *countedConn   // guarded by mu; replaces conns once it is ready; nil: no renewal is under way
	retired []*countedConn // guarded by mu; replaced, and open until their last call ends
}

type countedConn struct {
	*grpc.ClientConn
	inUse  context.Context //nolint:containedctx // ends when a renewal has replaced the connection
	retire context.CancelFunc

	calls, streams int // the streams are among the calls; guarded by connSet.mu
}

func (c *connSet) newConn() (*countedConn, error) {
	conn, err := c.dial()
	if err != nil {
		return nil, err
	}
	cc := &countedConn{ClientConn: conn}
	cc.inUse, cc.retire = context.WithCancel(context.Background())
	return cc, nil
}

// NewStream opens a stream on a connection that has free capacity. The stream counts until ctx ends.
func (c *connSet) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	cc, err := c.acquire(true)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.release(cc, true) })
	if slices.Contains(resumableMethods, method) {
		return cc.newResumable(ctx, desc, method, opts)
	}
	return cc.NewStream(ctx, desc, method, opts...)
}

// Invoke makes a unary call.
func (c *connSet) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	isLong := slices.Contains(opts, grpc.CallOption(route.LongRunningOption{}))
	cc, err := c.acquire(isLong)
	if err != nil {
		return err
	}
	defer c.release(cc, isLong)
	return cc.Invoke(ctx, method, req, reply, opts...)
}

func (c *connSet) release(cc *countedConn, isStream bool) {
	c.mu.Lock()
	cc.calls--
	if isStream {
		cc.streams--
	}
	unused := c.takeUnused()
	c.mu.Unlock()
	_ = closeAll(unused) // it fails only for a closed connection
}

func (c *connSet) acquire(isStream bool) (*countedConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.conns, func(cc *countedConn) bool { return !isStream || cc.streams < maxStreamsPerConn })
	if i < 0 {
		if c.closed {
			// Close has already listed the connections, so a new one would leak.
			return nil, status.Error(codes.Canceled, "the node's connections are closing")
		}
		added, err := c.newConn()
		if err != nil {
			return nil, err
		}
		i = len(c.conns)
		c.conns = append(c.conns, added)
	}
	cc := c.conns[i]
	cc.calls++
	if isStream {
		cc.streams++
	}
	return cc, nil
}

// Close closes all connections.
func (c *connSet) Close() error {
	c.mu.Lock()
	c.closed = true
	all := slices.Concat(c.conns, c.retired)
	if c.next != nil {
		all = append(all, c.next)
	}
	c.next, c.retired = nil, nil
	c.mu.Unlock()
	return closeAll(all)
}

func closeAll(conns []*countedConn) (err error) {
	for _, cc := range conns {
		err = errors.Join(err, cc.Close())
	}
	return err
}
