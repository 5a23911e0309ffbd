package proxy

import (
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	grpcproxy "github.com/mwitkow/grpc-proxy/proxy"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// methodPattern matches the method names that may pass. It is strict, so that a node parses a name as the proxy did.
var methodPattern = regexp.MustCompile(`^/([A-Za-z_][A-Za-z0-9_.]*)/[A-Za-z_][A-Za-z0-9_]*$`)

// managedMethods are the methods of node.v1 that pass. A node allows them only with the permission manage.
var managedMethods = []string{
	nodev1.Node_PlanBackupPages_FullMethodName, nodev1.Node_FetchBackupPages_FullMethodName, nodev1.Mirror_StartTopic_FullMethodName,
}

// passthrough carries calls that the proxy does not know to the leader. Messages
// go through as bytes.
type passthrough struct {
	holder      *route.Holder
	principal   func(context.Context) (string, error)
	holdTimeout time.Duration // how long a call waits for a leader
}

// handler is for grpc.UnknownServiceHandler.
func (p *passthrough) handler() grpc.StreamHandler {
	return func(srv any, ss grpc.ServerStream) error {
		down := &downstream{ServerStream: ss}
		err := grpcproxy.TransparentHandler(func(ctx context.Context, method string) (context.Context, grpc.ClientConnInterface, error) {
			return p.direct(ctx, method, down)
		})(srv, down)
		if failed := down.failed.Load(); failed != nil {
			return *failed
		}
		return err
	}
}

func (p *passthrough) direct(ctx context.Context, method string, down *downstream) (context.Context, grpc.ClientConnInterface, error) {
	if err := checkMethod(method); err != nil {
		return nil, nil, err
	}
	principal, err := p.principal(ctx)
	if err != nil {
		return nil, nil, err
	}
	t, err := p.awaitLeader(ctx)
	if err != nil {
		return nil, nil, err
	}
	leader := t.Leader
	relay.NoteServed(ctx, leader.ID())
	in, _ := metadata.FromIncomingContext(ctx)
	return metadata.NewOutgoingContext(ctx, metadataForNode(in, principal, t.ClusterID)), &passthroughConn{leader, down}, nil
}

// checkMethod refuses methods that clients must not call on a node, and methods that only the proxy serves.
func checkMethod(method string) error {
	m := methodPattern.FindStringSubmatch(method)
	if m == nil {
		return unknownMethod(method)
	}
	switch pkg, _, _ := strings.Cut(m[1], "."); pkg {
	case "node":
		// The node sees the proxy's certificate, so the client would get the permissions of a proxy (X7).
		if !slices.Contains(managedMethods, method) {
			return notForClients(m[1])
		}
	case "grpc":
		return unknownMethod(method)
	}
	return nil
}

// awaitLeader waits for a routing table that has a leader, for at most the hold timeout, as a produce does.
func (p *passthrough) awaitLeader(ctx context.Context) (*route.Table, error) {
	t := p.holder.Load()
	if t.Leader != nil {
		return t, nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.holdTimeout)
	defer cancel()
	for ; t.Leader == nil; t = p.holder.Load() {
		// Waiting would only hide the cause behind NOT_SENT.
		if err := t.LeaderRefusal(); err != nil {
			return nil, err
		}
		select {
		case <-t.Superseded():
		case <-ctx.Done():
			return nil, apierr.NotSent{}
		}
	}
	return t, nil
}

// passthroughConn is a node's connection as one passed-through call sees it.
type passthroughConn struct {
	u    route.Upstream
	down *downstream
}

// NewStream opens the call at the node. It counts as in flight until the handler
// cancels ctx, which it does whichever way the call ends.
func (c *passthroughConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if dl, ok := ctx.Deadline(); ok {
		// Without a margin, the client's deadline would expire before the node's status reaches it.
		shorter, cancel := context.WithTimeoutCause(ctx, relay.LessMargin(time.Until(dl)), context.DeadlineExceeded)
		context.AfterFunc(ctx, cancel)
		ctx = shorter
	}
	context.AfterFunc(ctx, c.u.Acquire())
	cs, err := c.u.Conn().NewStream(ctx, desc, method, opts...)
	if err != nil {
		return nil, err
	}
	return &nodeStream{ClientStream: cs, down: c.down}, nil
}

func (c *passthroughConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	defer c.u.Acquire()()
	return c.u.Conn().Invoke(ctx, method, args, reply, opts...)
}

// downstream is the client's end of a passed-through call.
type downstream struct {
	grpc.ServerStream
	// failed is the error of receiving from the client or sending to the node, if that ended the call. The grpcproxy
	// library would report it as Internal.
	failed atomic.Pointer[error]
}

// noteFailure stores the first error other than io.EOF in d.failed, and returns err.
func (d *downstream) noteFailure(err error) error {
	if err != nil && !errors.Is(err, io.EOF) {
		d.failed.CompareAndSwap(nil, &err)
	}
	return err
}

func (d *downstream) RecvMsg(m any) error { return d.noteFailure(d.ServerStream.RecvMsg(m)) }

// SendHeader does nothing. The library calls it with the first message, but nodeStream.RecvMsg has already sent
// the header.
func (d *downstream) SendHeader(metadata.MD) error { return nil }

// nodeStream is the node's end of a passed-through call.
type nodeStream struct {
	grpc.ClientStream
	down       *downstream
	headerSent bool // the client has the header; only the receiving goroutine uses it
}

// RecvMsg waits for the header before it waits for a message, so that the client gets the header as soon as
// the node sends it. A trailers-only response has no header.
func (o *nodeStream) RecvMsg(m any) error {
	if !o.headerSent {
		o.headerSent = true
		md, err := o.ClientStream.Header()
		if err != nil {
			return err
		}
		if md != nil {
			if err := o.down.ServerStream.SendHeader(metadataForClient(md)); err != nil {
				return err
			}
		}
	}
	return o.ClientStream.RecvMsg(m)
}

func (o *nodeStream) SendMsg(m any) error {
	return o.down.noteFailure(o.ClientStream.SendMsg(m)) // at EOF, RecvMsg returns the status
}

func (o *nodeStream) Trailer() metadata.MD { return metadataForClient(o.ClientStream.Trailer()) }
