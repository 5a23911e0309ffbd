// Package leaderconn is a connection that follows the leader of a cluster, for commands and mirrors that talk to nodes without
// a proxy.
//
// Calls go to one server at a time. If that server names a leader, later calls go there, through a tunnel if the leader's
// address does not work on this machine. If it knows no leader, shuts down or does not respond, later calls go to the next
// known server. The connection repeats no call by itself: Do, Retry and the loops of the Go client do that.
//
// A proxy names no leader, so the same connection also serves a command whose address is that of a proxy.
package leaderconn

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/logd-io/logd/internal/clients/tunnel"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// Config says how to reach a cluster.
type Config struct {
	// Addresses are tried in turn. Each node among them also relays to the others.
	Addresses []string
	// Timeout is how long Do, Find and Retry look for the leader.
	Timeout time.Duration
	// ConnectTimeout limits one attempt to connect to a node that another has named. It should end before a call does, so
	// that the call reports the cause.
	ConnectTimeout time.Duration
	// NewClient returns a client that connects straight to address. It applies opts last.
	NewClient func(address string, opts ...grpc.DialOption) (*client.Client, error)
	// Dialer is as in tunnel.Route.
	Dialer func(ctx context.Context, address string) (net.Conn, error)
}

// Client is a client whose calls follow the leader. It is safe for concurrent use.
type Client struct {
	// The embedded client never connects. It passes each call to the current link.
	*client.Client
	cfg  Config
	opts []grpc.DialOption

	mu      sync.Mutex
	servers []server           // those of cfg.Addresses, then the learned ones; guarded by mu
	turn    int                // counts the moves to the next of servers; guarded by mu
	current *link              // guarded by mu
	open    map[*link]struct{} // the links with a connection; nil after Close; guarded by mu
}

// server is a destination of calls.
type server struct {
	id      string // empty: whoever responds at address, without a tunnel
	address string
	entry   string // the address of a node that relays to this one
}

// link is one connection to a server. A server that gets another turn gets a new link, since the old connection may hang, and
// behind a load balancer a new one may lead to another node.
type link struct {
	server
	hint *apierr.NotLeader // the refusal that has named the server, or nil

	conn  *client.Client // nil before the first call; guarded by Client.mu
	calls int            // in flight; guarded by Client.mu
}

// Dial returns a client that connects at its first call. opts apply to each of its connections.
func Dial(cfg Config, opts ...grpc.DialOption) (_ *Client, err error) {
	if len(cfg.Addresses) == 0 {
		return nil, errors.New("no address")
	}
	c := &Client{cfg: cfg, opts: slices.Clip(opts), open: map[*link]struct{}{}}
	c.Remember(nil)
	c.current = &link{server: c.servers[0]}
	c.Client, err = client.Dial("leader:0", nil, grpc.WithUnaryInterceptor(c.invoke), grpc.WithStreamInterceptor(c.newStream))
	if err != nil {
		return nil, err
	}
	first, err := c.acquire() // reports a malformed address or an unreadable certificate now
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.release(first)
	return c, nil
}

// Close ends all connections.
func (c *Client) Close() error {
	c.mu.Lock()
	open := c.open
	c.open = nil
	c.mu.Unlock()
	err := c.Client.Close()
	for l := range open {
		err = errors.Join(err, l.conn.Close())
	}
	return err
}

// Address returns the address to which the next call goes.
func (c *Client) Address() string { return c.link().address }

func (c *Client) link() *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current
}

// Remember lets later calls outlast the configured servers. It replaces what the client has learned so far.
func (c *Client) Remember(addresses []string) {
	var learned []server
	for _, address := range addresses {
		learned = append(learned, server{address: address, entry: address})
	}
	c.setServers(learned)
}

// LearnServers is Remember for the nodes that the first responding server lists. The next call reports a failure.
func (c *Client) LearnServers(ctx context.Context) {
	for range c.cfg.Addresses {
		entry := c.link().entry
		attempt, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
		id, listed, err := tunnel.Identify(attempt, c.Client)
		cancel()
		if err != nil && !apierr.Answered(err) {
			continue
		}
		if id != "" { // the nodes behind a proxy are not for its clients
			var learned []server
			for _, s := range listed {
				learned = append(learned, server{s.GetId(), s.GetRpcAddr(), entry})
			}
			c.setServers(learned)
		}
		return
	}
}

func (c *Client) setServers(learned []server) {
	var all []server
	for _, address := range c.cfg.Addresses {
		all = append(all, server{address: address, entry: address})
	}
	for _, s := range learned {
		if !slices.Contains(c.cfg.Addresses, s.address) {
			all = append(all, s)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers = all
}

// acquire returns the link for a call, which stays open until release.
func (c *Client) acquire() (_ *link, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.current
	switch {
	case c.open == nil:
		return nil, net.ErrClosed
	case l.conn != nil:
	case l.id == "":
		l.conn, err = c.cfg.NewClient(l.address, c.opts...)
	default:
		l.conn, err = tunnel.Route{
			NodeID: l.id, Address: l.address, Entry: l.entry, Timeout: c.cfg.ConnectTimeout, NewClient: c.cfg.NewClient, Dialer: c.cfg.Dialer,
		}.Dial(c.opts...)
	}
	if err != nil {
		c.current = c.nextLink()
		return nil, err
	}
	c.open[l] = struct{}{}
	l.calls++
	return l, nil
}

func (c *Client) release(l *link) {
	c.mu.Lock()
	l.calls--
	c.mu.Unlock()
	c.closeIfUnused(l)
}

// closeIfUnused closes a link that calls have left. Closing it earlier would cancel the calls that it still has.
func (c *Client) closeIfUnused(l *link) {
	c.mu.Lock()
	_, isOpen := c.open[l]
	isUnused := isOpen && l != c.current && l.calls == 0
	if isUnused {
		delete(c.open, l)
	}
	c.mu.Unlock()
	if isUnused {
		_ = l.conn.Close() // only a second Close fails
	}
}

// nextLink returns a link to the server whose turn it is. The caller holds mu.
func (c *Client) nextLink() *link {
	c.turn++
	return &link{server: c.servers[c.turn%len(c.servers)]}
}

// leave sends later calls elsewhere if err shows that l is the wrong server. Of the calls that fail together, only the first
// moves the client.
func (c *Client) leave(l *link, err error) {
	info, _ := apierr.From(err)
	if info.Reason != apierr.ReasonNotLeader && info.Reason != apierr.ReasonDraining && !isSilence(err) {
		return
	}
	c.mu.Lock()
	if hint, isNamed := hintOf(err); l == c.current && isNamed {
		c.current = &link{server: server{hint.Leader, hint.Address, l.entry}, hint: &hint}
	} else if l == c.current {
		c.current = c.nextLink()
	}
	c.mu.Unlock()
	c.closeIfUnused(l)
}

// fail returns the error for a call on l. isSent is false if the call never had a connection.
func (c *Client) fail(l *link, err error, isSent bool) error {
	c.leave(l, err)
	if l.hint != nil && !isSent && isSilence(err) {
		return &UnreachableError{leader: *l.hint, cause: err}
	}
	return err
}

func (c *Client) invoke(ctx context.Context, method string, req, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	l, err := c.acquire()
	if err != nil {
		return err
	}
	defer c.release(l)
	var reached peer.Peer
	if err := l.conn.Conn().Invoke(ctx, method, req, reply, append(slices.Clip(opts), grpc.Peer(&reached))...); err != nil {
		return c.fail(l, err, reached.Addr != nil)
	}
	return nil
}

func (c *Client) newStream(ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	l, err := c.acquire()
	if err != nil {
		return nil, err
	}
	ctx, end := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { c.release(l) })
	s, err := l.conn.Conn().NewStream(ctx, desc, method, opts...)
	if err != nil {
		end()
		return nil, c.fail(l, err, false)
	}
	return &stream{ClientStream: s, client: c, link: l, end: end, hasOneResponse: !desc.ServerStreams}, nil
}

// stream tells its client how it has ended.
type stream struct {
	grpc.ClientStream
	client         *Client
	link           *link
	end            context.CancelFunc // releases the link
	hasOneResponse bool
}

// RecvMsg implements grpc.ClientStream.
func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err != nil {
		s.client.leave(s.link, err)
	}
	if err != nil || s.hasOneResponse {
		s.end()
	}
	return err
}
