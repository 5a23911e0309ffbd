package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/net/linger"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/tunnel"
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	// probeTimeout bounds one attempt of a call without payload, and callTimeout one attempt of any other call, or
	// one page of it.
	probeTimeout = 5 * time.Second
	callTimeout  = 30 * time.Second
	// minRetryPause is the first pause between two attempts. It doubles up to maxRetryPause.
	minRetryPause = 10 * time.Millisecond
	maxRetryPause = 500 * time.Millisecond
	// maxMessageBytes bounds a received message. It exceeds the description of any cluster whose nodes send
	// no pages.
	maxMessageBytes = 16 << 20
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

	id      string   // the cluster's uuid; empty until its first response
	learned []string // addresses of the nodes, as the cluster reports them
	format  uint32   // as of its last response
	turn    int
	conn    *client.Client // nil: the next call connects
	address string         // the address that conn connects to
	entry   string         // the last address that was tried without a hint; its node can relay to the leader

	lacksPages bool   // the node that last described its topics is too old for pages
	extend     func() // restarts the timeout of the running attempt
}

// call runs the given function against the leader, and limits each attempt to timeout. It tries every known address
// before it gives up.
func (c *cluster) call(ctx context.Context, timeout time.Duration, do func(context.Context, nodev1.MirrorClient) error) error {
	addresses := slices.Concat(c.configured, slices.DeleteFunc(slices.Clone(c.learned), func(a string) bool { return slices.Contains(c.configured, a) }))
	if len(addresses) == 0 {
		return fmt.Errorf("no address of the %s is given", c.role)
	}
	began := time.Now()
	lastTurn := c.turn + len(addresses)
	var hint apierr.NotLeader
	backoff := wait.Backoff{Min: minRetryPause, Max: maxRetryPause}
	for {
		hinted := hint.Address != ""
		var err error
		switch {
		case c.conn != nil:
		case hinted:
			c.address = hint.Address
			c.conn, err = tunnel.Route{NodeID: hint.Leader, Address: hint.Address, Entry: c.entry, Timeout: timeout / 5 * 4, NewClient: c.newClient}.Dial()
		default:
			c.address = addresses[c.turn%len(addresses)]
			c.entry = c.address
			c.turn++
			c.conn, err = c.newClient(c.address)
		}
		if err == nil {
			err = c.try(ctx, timeout, do)
		}
		if err == nil || !canRetryElsewhere(err) {
			return err
		}
		c.close()
		hint = apierr.NotLeader{}
		// Follow one hint at a time. Two nodes that name each other would cause a loop without a pause.
		if info, _ := apierr.From(err); !hinted {
			hint, _ = errors.AsType[apierr.NotLeader](info.Err())
		}
		if hint.Address != "" {
			continue
		}
		// Silent addresses can use up the timeout, so each address gets its turn first.
		if time.Since(began) > c.leaderTimeout && c.turn >= lastTurn {
			return err
		}
		if wait.Sleep(ctx, backoff.Next()) != nil {
			return err
		}
	}
}

// newClient returns a client that connects straight to address.
func (c *cluster) newClient(address string, opts ...grpc.DialOption) (*client.Client, error) {
	own := []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)), grpc.WithContextDialer(linger.Dial)}
	return client.Dial(address, c.tls.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, ""), append(own, opts...)...)
}

// try is one attempt of call, on c.conn.
func (c *cluster) try(ctx context.Context, timeout time.Duration, do func(context.Context, nodev1.MirrorClient) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	c.extend = func() { timer.Reset(timeout) }
	switch err := do(ctx, nodev1.NewMirrorClient(c.conn.Conn())); {
	case err != nil && strings.Contains(err.Error(), "unknown service"):
		return fmt.Errorf("%s %s: the node's version does not support mirroring; upgrade it: %w", c.role, c.address, err)
	case err != nil:
		return fmt.Errorf("%s %s: %w", c.role, c.address, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// canRetryElsewhere reports whether another node may handle a call that failed with err.
func canRetryElsewhere(err error) bool {
	switch info, _ := apierr.From(err); info.Reason {
	case "": // an error of the transport, or from an older version
		return !errors.As(info.Err(), new(apierr.PermissionDenied))
	case apierr.ReasonNotLeader, apierr.ReasonDraining, apierr.ReasonOutcomeUnknown, apierr.ReasonNotSent, apierr.ReasonBehind:
		return true
	}
	return false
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
	req.QueueDetail = cmp.Or(req.GetQueueDetail(), nodev1.QueueDetail_QUEUE_DETAIL_HEADS)
	req.Format = cmp.Or(req.GetFormat(), entry.NewestFormat)
	timeout := callTimeout
	if len(req.GetPatterns()) == 0 {
		timeout = probeTimeout
	}
	err = c.call(ctx, timeout, func(ctx context.Context, leader nodev1.MirrorClient) (err error) {
		d, err = c.describeAt(ctx, leader, req)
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
	c.learned = d.GetAddresses()
	c.format = d.GetFormat()
	return d, nil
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
