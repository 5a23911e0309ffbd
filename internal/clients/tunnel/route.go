// Package tunnel connects to a node whose advertised address may not work on this machine, as behind kubectl
// port-forward or ssh -L.
//
// Each connection tries that address first. If it fails, is slow or leads to another node, the connection runs inside
// a Node.Tunnel stream to the entry: a node that this machine does reach. TLS stays end to end, so the destination
// authorizes and audits the caller's own certificate.
package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/net/linger"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// headStart is how long a node's own address has to respond before the tunnel is tried too.
const headStart = 300 * time.Millisecond

// gRPC passes on a dialer's error only as text, so callers recognise errors by these words.
const (
	noRoute = "no route to node "
	// Unsupported is part of the error if the entry has no tunnels.
	Unsupported = "it is a proxy, which does not relay to nodes: give the address of a node, or run the command where their addresses work"
)

// Route describes both ways to a node.
type Route struct {
	NodeID  string
	Address string        // what the node advertises
	Entry   string        // the address of a node that this machine reaches
	Timeout time.Duration // limits one attempt to connect
	// NewClient returns an ordinary client with the caller's certificate. It applies opts last.
	NewClient func(address string, opts ...grpc.DialOption) (*client.Client, error)
	// Dialer replaces the operating system's network, for tests in virtual time. It may be nil. NewClient must use it too.
	Dialer func(ctx context.Context, address string) (net.Conn, error)
}

// Dial returns a client of the node. It connects at its first call, and chooses the way anew for each connection.
func (r Route) Dial(opts ...grpc.DialOption) (*client.Client, error) {
	noLookup := manual.NewBuilderWithScheme("dns") // after a failed lookup, gRPC would never call the dialer
	noLookup.InitialState(resolver.State{Addresses: []resolver.Address{{Addr: r.Address}}})
	return r.NewClient(r.Address, append(opts, grpc.WithResolvers(noLookup), grpc.WithContextDialer(r.connect))...)
}

// connect returns the first connection that reaches the node.
func (r Route) connect(ctx context.Context, _ string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	directRuns, endDirect := context.WithCancel(ctx)
	defer endDirect()
	var (
		direct    net.Conn
		directErr error
		attempt   sync.WaitGroup
	)
	attempt.Go(func() {
		defer endDirect()
		direct, directErr = r.connectDirectly(ctx)
		if directErr == nil {
			cancel()
		}
	})
	_ = wait.Sleep(directRuns, headStart) // an early end needs no handling
	relayed, relayErr := r.connectThroughEntry(ctx)
	if relayErr == nil {
		cancel()
	}
	attempt.Wait()
	switch {
	case directErr == nil:
		if relayErr == nil {
			relayed.Close()
		}
		return direct, nil
	case relayErr == nil:
		return relayed, nil
	}
	return nil, fmt.Errorf("%s%s: at %s, %s; through %s, %s", noRoute, r.NodeID, r.Address, describe(directErr), r.Entry, describe(relayErr))
}

// connectDirectly connects to the advertised address, after it has asked who responds there. An address like
// 127.0.0.1:8400 may lead to the entry, or to another cluster that accepts the same certificate.
func (r Route) connectDirectly(ctx context.Context) (net.Conn, error) {
	probe, err := r.NewClient(r.Address)
	if err != nil {
		return nil, err
	}
	defer probe.Close()
	var server peer.Peer
	id, _, err := Identify(ctx, probe, grpc.Peer(&server))
	switch {
	case err != nil && (!apierr.Answered(err) || server.Addr == nil):
		return nil, err
	case id != "" && id != r.NodeID:
		return nil, errors.New("another node responds there: " + id)
	}
	// Dial the IP address that has responded. Another lookup of the name could lead to another node.
	if r.Dialer != nil {
		return r.Dialer(ctx, server.Addr.String())
	}
	return linger.Dial(ctx, server.Addr.String())
}

// Identify returns the id of the node that c talks to, and the servers that it lists. The id is empty for a proxy.
func Identify(ctx context.Context, c *client.Client, opts ...grpc.CallOption) (id string, _ []*logv1.Server, _ error) {
	var header metadata.MD
	resp, err := logv1.NewLogClient(c.Conn()).GetServers(ctx, &logv1.GetServersRequest{}, append(opts, grpc.Header(&header))...)
	if ids := header.Get(record.MetadataNode); len(ids) > 0 {
		id = ids[0]
	}
	return id, resp.GetServers(), err
}

// describe returns why one way has failed.
func describe(err error) string {
	switch code := status.Code(err).String(); {
	case code == "Unimplemented":
		return Unsupported
	case code == "DeadlineExceeded", errors.Is(err, context.DeadlineExceeded):
		return "no response in time"
	}
	return unwrap(status.Convert(err).Message())
}

// Explain returns the error of a Route without gRPC's words around it. ok is false for the message of any other status.
func Explain(message string) (text string, ok bool) {
	return unwrap(message), strings.Contains(message, noRoute)
}

func unwrap(message string) string {
	_, quoted, _ := strings.Cut(message, "connection error: desc = ")
	cause, err := strconv.Unquote(quoted)
	if err != nil {
		return message
	}
	return strings.TrimPrefix(strings.TrimPrefix(cause, "transport: "), "Error while dialing: ")
}
