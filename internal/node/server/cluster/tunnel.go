package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	// Each role has its own limit, so that clients cannot lock out an operator.
	maxTunnelsPerRole   = 128
	maxTunnelsPerCaller = 64

	tunnelDialTimeout = 5 * time.Second
	tunnelChunkBytes  = 32 << 10
)

// Tunnels relays a caller's bytes to the RPC port of a member. The caller makes its own TLS handshake with that member,
// so a tunnel gives it no permission.
type Tunnels struct {
	NodeID  string
	View    func() replica.View
	Address func(id string) string
	Dial    func(ctx context.Context, id, address string) (net.Conn, error) // nil: tunnels are refused
	Streams *call.Supervisor

	mu      sync.Mutex
	callers []tlsconf.Identity // one for each open tunnel; guarded by mu
}

// Tunnel serves one tunnel until either side ends it.
func (t *Tunnels) Tunnel(first *nodev1.TunnelRequest, stream grpc.ServerStream) error {
	caller := call.CallerOf(stream.Context()).Identity
	if err := t.acquire(caller); err != nil {
		return err
	}
	defer t.release(caller)
	return t.Streams.ServeRead(stream, func(ctx context.Context, out *call.Sender) error {
		member, err := t.connect(ctx, first.GetNodeId())
		if err != nil {
			return err
		}
		var requests sync.WaitGroup
		requests.Go(func() {
			defer member.Close()
			copyRequests(member, stream)
		})
		defer context.AfterFunc(ctx, func() { member.Close() })()
		err = copyResponses(ctx, out, member)
		// copyRequests may be blocked on either side.
		member.Close()
		rpcserver.Interrupt(ctx)
		requests.Wait()
		return err
	})
}

func (t *Tunnels) connect(ctx context.Context, id string) (net.Conn, error) {
	address := t.Address(id)
	if p, ok := peer.FromContext(ctx); ok && id == t.NodeID {
		address = p.LocalAddr.String() // behind NAT, a node may not reach its own advertised address
	}
	switch {
	case t.Dial == nil:
		return nil, apierr.Precondition{Why: t.NodeID + " relays to no other node"}
	case !slices.ContainsFunc(t.View().Peers, func(p replica.Peer) bool { return p.ID == id }):
		// Addresses come from gossip, which also knows nodes that were removed or never accepted.
		return nil, apierr.Invalid{Field: "node_id", Why: fmt.Sprintf("%.100q is not in the configuration", id)}
	case address == "":
		return nil, apierr.NotSent{Why: fmt.Sprintf("%s knows no address of %s", t.NodeID, id)}
	}
	ctx, cancel := context.WithTimeout(ctx, tunnelDialTimeout)
	defer cancel()
	conn, err := t.Dial(ctx, id, address)
	if err != nil {
		return nil, apierr.NotSent{Why: fmt.Sprintf("%s cannot connect to %s: %v", t.NodeID, id, err)}
	}
	return conn, nil
}

func copyRequests(member net.Conn, stream grpc.ServerStream) {
	for {
		var req nodev1.TunnelRequest
		if err := stream.RecvMsg(&req); err != nil {
			return
		}
		if _, err := member.Write(req.GetData()); err != nil {
			return
		}
	}
}

// copyResponses confirms the tunnel with an empty response, and then sends the member's bytes. The end of the member's
// connection is no error: the protocol inside reports what it has cut off.
func copyResponses(ctx context.Context, out *call.Sender, member net.Conn) error {
	buf := make([]byte, tunnelChunkBytes)
	var data []byte
	for {
		if err := out.Send(&nodev1.TunnelResponse{Data: data}); err != nil {
			return err
		}
		n, err := member.Read(buf)
		if err != nil {
			return ctx.Err()
		}
		data = buf[:n]
	}
}

func (t *Tunnels) acquire(caller tlsconf.Identity) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var ofRole, ofCaller int
	for _, other := range t.callers {
		if other.Role == caller.Role {
			ofRole++
		}
		if other == caller {
			ofCaller++
		}
	}
	if ofRole >= maxTunnelsPerRole || ofCaller >= maxTunnelsPerCaller {
		return apierr.Overloaded{RetryAfter: time.Second, Why: fmt.Sprintf("%s has %d tunnels for %s (at most %d), and %d for role %s (at most %d): use fewer connections",
			t.NodeID, ofCaller, caller.Name, maxTunnelsPerCaller, ofRole, caller.Role, maxTunnelsPerRole)}
	}
	t.callers = append(t.callers, caller)
	return nil
}

func (t *Tunnels) release(caller tlsconf.Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.callers, caller)
	t.callers = slices.Delete(t.callers, i, i+1)
}
