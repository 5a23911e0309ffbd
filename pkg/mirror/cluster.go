package mirror

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/internal/clients/mirrorcall"
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	// probeTimeout bounds one attempt of a call without payload, and callTimeout one attempt of any other call, or
	// one page of it.
	probeTimeout = 5 * time.Second
	callTimeout  = 30 * time.Second
	// minRetryPause is the first pause between two sessions. It doubles up to maxRetryPause.
	minRetryPause = 10 * time.Millisecond
	maxRetryPause = 2 * time.Second
	// maxChangeItems bounds the topics or consumers of one change, and maxChangeBytes the consumers' size.
	maxChangeItems = 2000
	maxChangeBytes = 256 << 10
)

// cluster calls the leader of one cluster. One goroutine uses it at a time.
type cluster struct {
	role          string // "source" or "target"
	configured    []string
	tls           *tlsconf.Source
	leaderTimeout time.Duration // how long a call looks for a leader
	pageBytes     int           // 0 outside tests
	dialer        func(ctx context.Context, address string) (net.Conn, error)
	opts          []grpc.DialOption // nil outside tests

	id      string             // the cluster's uuid; empty until its first response
	conn    *leaderconn.Client // nil: the next call connects
	address string             // that of the last attempt
	extend  func()             // restarts the timeout of the running attempt
}

// call runs an idempotent function against the leader, and limits each attempt to timeout.
func (c *cluster) call(ctx context.Context, timeout time.Duration, do func(context.Context, nodev1.MirrorClient) error) error {
	if err := c.connect(); err != nil {
		return err
	}
	return c.conn.Retry(ctx, canRetry, func(ctx context.Context) error { return c.try(ctx, timeout, do) })
}

// canRetry leaves an overload to the next session, so that the status shows it at once. After a failure of TLS, another node may
// have a valid certificate.
func canRetry(err error) bool {
	return apierr.CanRetryIdempotent(err) && apierr.ReasonOf(err) != apierr.ReasonOverloaded || apierr.Unreached(err)
}

func (c *cluster) connect() (err error) {
	switch {
	case c.conn != nil:
		return nil
	case len(c.configured) == 0:
		return fmt.Errorf("no address of the %s is given", c.role)
	}
	c.conn, err = leaderconn.Dial(leaderconn.Config{
		Addresses: c.configured, Timeout: c.leaderTimeout, ConnectTimeout: probeTimeout / 5 * 4, NewClient: c.newClient, Dialer: c.dialer,
	}, c.opts...)
	return err
}

// newClient returns a client that connects straight to address.
func (c *cluster) newClient(address string, opts ...grpc.DialOption) (*client.Client, error) {
	opts = append([]grpc.DialOption{grpc.WithContextDialer(c.dialer)}, opts...)
	return client.Dial(address, c.tls.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, ""), opts...)
}

// try is one attempt of call.
func (c *cluster) try(ctx context.Context, timeout time.Duration, do func(context.Context, nodev1.MirrorClient) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	c.extend = func() { timer.Reset(timeout) }
	c.address = c.conn.Address()
	switch err := do(ctx, nodev1.NewMirrorClient(c.conn.Conn())); {
	case status.Code(err).String() == "Unimplemented":
		return protocol.TooOld(c.role + " " + c.address)
	case err != nil:
		return fmt.Errorf("%s %s: %w", c.role, c.address, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

func (c *cluster) close() {
	if c.conn != nil {
		_ = c.conn.Close() // Close fails only on a closed connection
		c.conn = nil
	}
}

// probe returns the cluster's description without its topics, which is cheap.
func (c *cluster) probe(ctx context.Context) (*nodev1.Description, error) {
	return c.describe(ctx, &nodev1.DescribeRequest{})
}

// describe returns the cluster's description, with the topics that match the request's patterns.
func (c *cluster) describe(ctx context.Context, req *nodev1.DescribeRequest) (d *nodev1.Description, err error) {
	timeout := callTimeout
	if len(req.GetPatterns()) == 0 {
		timeout = probeTimeout
	}
	err = c.call(ctx, timeout, func(ctx context.Context, leader nodev1.MirrorClient) (err error) {
		d, err = mirrorcall.Pager{PageBytes: c.pageBytes, OnPage: c.extend}.Describe(ctx, leader, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	c.id = cmp.Or(c.id, d.GetClusterId())
	if c.id != d.GetClusterId() {
		// Topic ids and offsets mean other records in another cluster.
		return nil, refusedf("the %s was cluster %s, but %s belongs to cluster %s", c.role, c.id, c.address, d.GetClusterId())
	}
	c.conn.Remember(d.GetAddresses())
	return d, nil
}

// read opens a stream of records at the node that has just described its topics.
func (c *cluster) read(ctx context.Context, req *nodev1.ReadRequest) (nodev1.Mirror_ReadPagesClient, error) {
	return mirrorcall.Pager{PageBytes: c.pageBytes}.Read(ctx, nodev1.NewMirrorClient(c.conn.Conn()), req)
}

// change commits a change. If the cluster refuses the change or one of its items, refusal is the reason.
func (c *cluster) change(ctx context.Context, change entry.MirrorChange) (refusal string, err error) {
	req := &nodev1.MirrorChangeRequest{ClusterId: c.id, Change: entry.ChangeMirror(change)}
	err = c.call(ctx, callTimeout, func(ctx context.Context, leader nodev1.MirrorClient) error {
		method := leader.ChangeLink
		if change.Op >= entry.Bind {
			method = leader.ChangeCopies
		}
		resp, err := method(ctx, req)
		refusal = resp.GetRefusal()
		return err
	})
	return refusal, err
}

// require is like change, but returns a refusal as an error.
func (c *cluster) require(ctx context.Context, change entry.MirrorChange) error {
	refusal, err := c.change(ctx, change)
	if refusal != "" {
		return fmt.Errorf("the %s refuses to %s: %s", c.role, &change, refusal)
	}
	return err
}

// linkTo returns a cluster's link to a peer, or nil.
func linkTo(d *nodev1.Description, peer string) *nodev1.MirrorLink {
	for _, l := range d.GetLinks() {
		if l.GetPeer() == peer {
			return l
		}
	}
	return nil
}

// otherLink returns a cluster's link in that state that covers the topic and does not lead to peer, or nil.
func otherLink(d *nodev1.Description, peer string, state entry.MirrorOp, topic string) *nodev1.MirrorLink {
	for _, l := range d.GetLinks() {
		if l.GetPeer() != peer && stateOf(l) == state && entry.Patterns(l.GetPatterns()).Match(topic) {
			return l
		}
	}
	return nil
}

func stateOf(l *nodev1.MirrorLink) entry.MirrorOp { return entry.MirrorOp(l.GetState()) }

// RefusedError ends a mirror: no later attempt would succeed without an operator.
type RefusedError struct{ Why string }

func (e *RefusedError) Error() string { return e.Why }

func refusedf(format string, args ...any) error { return &RefusedError{fmt.Sprintf(format, args...)} }
