package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/wire/record"
)

// simNet is a network of byte streams in virtual time. It delays each piece, breaks connections and loses their
// data in flight, holds back one or both directions of a link, and refuses new connections to a node. It also
// replays old RPCs on new connections. TCP repeats and reorders nothing within a connection, so this is the
// only way for an RPC to arrive twice, late or out of order.
type simNet struct {
	mu       sync.Mutex
	rng      *rand.Rand          // guarded by mu
	delay    time.Duration       // mean delay of a piece; guarded by mu
	breaks   int                 // connections broken per 10,000 pieces; guarded by mu
	held     map[[2]string]bool  // directions that pass nothing; guarded by mu
	closed   map[[2]string]bool  // {from, to} pairs that cannot open new connections; guarded by mu
	live     map[*simConn]bool   // ends of open connections; guarded by mu
	sent     []sentRPC           // a ring of old RPCs; guarded by mu
	nextSlot int                 // the slot of that ring to overwrite next
	accept   map[string]*simNode // the listening node, by id; guarded by mu
	counts   struct{ dials, replays, broken int }
}

// sentRPC is an RPC as it was sent.
type sentRPC struct {
	from, to string
	bytes    []byte
}

const maxSentRPCs = 512

func newSimNet(rng *rand.Rand) *simNet {
	return &simNet{rng: rng, delay: time.Millisecond, held: map[[2]string]bool{}, closed: map[[2]string]bool{}, live: map[*simConn]bool{}, accept: map[string]*simNode{}}
}

var errSimRefused = errors.New("connection refused")

// reach returns the node that listens under an id, after the network's latency. On a blocked link it waits for ctx.
func (n *simNet) reach(ctx context.Context, from *simNode, to string) (*simNode, error) {
	n.mu.Lock()
	peer := n.accept[to]
	blocked := n.isBlocked(from.id, to)
	lat := n.latency()
	n.mu.Unlock()
	if blocked { // an unanswered SYN
		<-ctx.Done()
		return nil, context.Cause(ctx)
	}
	time.Sleep(lat)
	if peer == nil || !peer.alive.Load() || !from.alive.Load() {
		return nil, errSimRefused
	}
	return peer, nil
}

// dial connects an incarnation to the node that listens under an id.
func (n *simNet) dial(ctx context.Context, from *simNode, to string) (net.Conn, error) {
	n.mu.Lock()
	n.counts.dials++
	n.mu.Unlock()
	peer, err := n.reach(ctx, from, to)
	if err != nil {
		return nil, err
	}
	near := n.connect(from, peer, from.id, to)
	peer.r.Accept(near.peer, identity.NameOf(from.id))
	return near, nil
}

// readIndex carries one ReadIndex call from an incarnation to the node that listens under an id.
func (n *simNet) readIndex(ctx context.Context, from *simNode, to string) (record.Position, error) {
	peer, err := n.reach(ctx, from, to)
	if err != nil {
		return 0, err
	}
	position, err := peer.r.ReadIndex(ctx)
	if !peer.alive.Load() {
		return 0, errSimRefused
	}
	return position, err
}

func (n *simNet) connect(a, b *simNode, from, to string) *simConn {
	there, back := newSimPipe(), newSimPipe()
	near := &simConn{net: n, node: a, from: from, to: to, in: back, out: there, client: true}
	far := &simConn{net: n, node: b, from: to, to: from, in: there, out: back}
	near.peer, far.peer = far, near
	n.mu.Lock()
	defer n.mu.Unlock()
	n.live[near], n.live[far] = true, true
	return near
}

// isBlocked reports whether new connections between the two nodes are blocked; mu is held.
func (n *simNet) isBlocked(from, to string) bool {
	return n.held[[2]string{from, to}] || n.held[[2]string{to, from}] || n.closed[[2]string{from, to}]
}

// blockDials refuses new connections until release. Open connections keep working.
func (n *simNet) blockDials(links ...[2]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		n.closed[l] = true
	}
}

// latency returns a random delay; mu is held.
func (n *simNet) latency() time.Duration {
	d := n.delay/2 + time.Duration(n.rng.Int64N(int64(n.delay)+1))
	if n.rng.IntN(64) == 0 {
		d *= 20
	}
	return d
}

// hold blocks the given directions until release.
func (n *simNet) hold(links ...[2]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		n.held[l] = true
	}
}

// release unblocks all links. Each stuck connection either resumes or is reset, at random.
func (n *simNet) release() {
	n.mu.Lock()
	var gone []*simConn
	for c := range n.live {
		if !n.held[[2]string{c.from, c.to}] {
			continue
		}
		if n.rng.IntN(2) == 0 {
			gone = append(gone, c)
		} else {
			c.out.resume(time.Now().Add(n.latency()))
		}
	}
	clear(n.held)
	clear(n.closed)
	n.mu.Unlock()
	for _, c := range gone {
		c.reset()
	}
}

// drop breaks every connection of a node that died.
func (n *simNet) drop(node *simNode) {
	n.mu.Lock()
	var gone []*simConn
	for c := range n.live {
		if c.node == node {
			gone = append(gone, c)
		}
	}
	n.mu.Unlock()
	for _, c := range gone {
		c.reset()
	}
}

// remember keeps an RPC, and drops the oldest if the ring is full; mu is held.
func (n *simNet) remember(s sentRPC) {
	if len(n.sent) < maxSentRPCs {
		n.sent = append(n.sent, s)
		return
	}
	n.sent[n.nextSlot] = s
	n.nextSlot = (n.nextSlot + 1) % len(n.sent)
}

// replayRPC replays an old RPC to its original receiver, if that node still listens. It discards the response.
func (n *simNet) replayRPC(cluster string) bool {
	n.mu.Lock()
	if len(n.sent) == 0 {
		n.mu.Unlock()
		return false
	}
	s := n.sent[n.rng.IntN(len(n.sent))]
	peer := n.accept[s.to]
	n.counts.replays++
	n.mu.Unlock()
	if peer == nil || !peer.alive.Load() {
		return false
	}
	c := n.connect(nil, peer, s.from, s.to)
	peer.r.Accept(c.peer, identity.NameOf(s.from))
	_ = c.SetDeadline(time.Now().Add(5 * time.Second))
	_, _ = c.Write(preface(cluster, s.from, s.to))
	_, _ = c.Write(s.bytes)
	_, _ = c.Read(make([]byte, 256))
	c.reset()
	return true
}

// simPipe is one direction of a connection.
type simPipe struct {
	mu       sync.Mutex
	pieces   []piece   // guarded by mu; in order
	rest     []byte    // the unread bytes of the current piece; guarded by mu
	last     time.Time // when the newest piece arrives; guarded by mu
	err      error     // ends reading; io.EOF does so only after the remaining data; guarded by mu
	deadline time.Time // the deadline of the reader; guarded by mu
	wake     chan struct{}
}

type piece struct {
	at   time.Time // zero: held back
	data []byte
}

func newSimPipe() *simPipe { return &simPipe{wake: make(chan struct{}, 1)} }

func (p *simPipe) push(b []byte, at time.Time) {
	p.mu.Lock()
	if at.Before(p.last) && !at.IsZero() {
		at = p.last
	}
	if !at.IsZero() {
		p.last = at
	}
	p.pieces = append(p.pieces, piece{at, b})
	p.mu.Unlock()
	wait.Wake(p.wake)
}

func (p *simPipe) resume(at time.Time) {
	p.mu.Lock()
	for i := range p.pieces {
		if p.pieces[i].at.IsZero() {
			p.pieces[i].at = at
		}
	}
	p.last = at
	p.mu.Unlock()
	wait.Wake(p.wake)
}

func (p *simPipe) end(err error) {
	p.mu.Lock()
	if p.err == nil || errors.Is(p.err, io.EOF) {
		p.err = err
	}
	p.mu.Unlock()
	wait.Wake(p.wake)
}

func (p *simPipe) read(b []byte) (int, error) {
	for {
		n, next, err := p.arrived(b)
		switch {
		case n > 0 || err != nil:
			return n, err
		case next.IsZero():
			<-p.wake
			continue
		}
		timer := time.NewTimer(time.Until(next))
		select {
		case <-p.wake:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// arrived copies received data into b, or returns the error that ends reading. If there is neither data nor an error,
// the caller tries again when p.wake fires, or at the returned time if that is not zero.
func (p *simPipe) arrived(b []byte) (n int, next time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if len(p.rest) == 0 && len(p.pieces) > 0 && !errors.Is(p.err, syscall.ECONNRESET) {
		if at := p.pieces[0].at; !at.IsZero() && !at.After(now) {
			p.rest = p.pieces[0].data
			p.pieces = p.pieces[1:]
		} else {
			next = at
		}
	}
	switch {
	case errors.Is(p.err, syscall.ECONNRESET) || errors.Is(p.err, net.ErrClosed):
		return 0, next, p.err
	case len(p.rest) > 0:
		n = copy(b, p.rest)
		p.rest = p.rest[n:]
		return n, next, nil
	case p.err != nil && len(p.pieces) == 0:
		return 0, next, p.err
	case !p.deadline.IsZero() && !p.deadline.After(now):
		return 0, next, os.ErrDeadlineExceeded
	}
	if d := p.deadline; !d.IsZero() && (next.IsZero() || d.Before(next)) {
		next = d
	}
	return 0, next, nil
}

// simConn is one end of a connection.
type simConn struct {
	net       *simNet
	node      *simNode // the owner of this end, or nil
	from, to  string
	client    bool
	in, out   *simPipe
	peer      *simConn
	sendsRPCs bool   // Raft's preface is written; connections for packs have another
	snapshot  []byte // an InstallSnapshot whose body comes next
}

var _ net.Conn = (*simConn)(nil)

func (c *simConn) Read(b []byte) (int, error) {
	n, err := c.in.read(b)
	if c.node != nil {
		c.node.awaitCPU()
	}
	if c.node != nil && !c.node.alive.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *simConn) Write(b []byte) (int, error) {
	if c.node != nil && !c.node.alive.Load() {
		return 0, net.ErrClosed
	}
	c.out.mu.Lock()
	err := c.out.err
	c.out.mu.Unlock()
	if err != nil {
		return 0, syscall.EPIPE
	}
	data := append([]byte(nil), b...)
	n := c.net
	n.mu.Lock()
	at := time.Now().Add(n.latency())
	if n.held[[2]string{c.from, c.to}] {
		at = time.Time{}
	}
	broken := n.breaks > 0 && n.rng.IntN(10000) < n.breaks
	if c.sendsRPCs {
		c.note(data)
	}
	c.sendsRPCs = c.sendsRPCs || c.client && bytes.HasPrefix(data, []byte("logdrft1"))
	if broken {
		n.counts.broken++
	}
	n.mu.Unlock()
	if broken { // its writer believes that it was sent
		c.reset()
		return len(b), nil
	}
	c.out.push(data, at)
	return len(b), nil
}

// note remembers the RPC just written; net.mu is held. The body of a checkpoint
// comes in a write of its own.
func (c *simConn) note(data []byte) {
	const installSnapshot = 2
	switch {
	case c.snapshot != nil:
		data = append(c.snapshot, data...)
		c.snapshot = nil
	case data[0] == installSnapshot:
		c.snapshot = append([]byte(nil), data...)
		return
	}
	if c.node != nil && c.net.rng.IntN(8) == 0 {
		c.net.remember(sentRPC{c.from, c.to, data})
	}
}

// reset ends the connection at once, on both ends.
func (c *simConn) reset() {
	c.in.end(syscall.ECONNRESET)
	c.out.end(syscall.ECONNRESET)
	c.net.forget(c)
}

func (n *simNet) forget(c *simConn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.live, c)
	delete(n.live, c.peer)
}

func (c *simConn) Close() error {
	c.in.end(net.ErrClosed)
	c.out.end(io.EOF)
	c.net.forget(c)
	return nil
}

func (c *simConn) LocalAddr() net.Addr  { return &net.UnixAddr{Name: c.from} }
func (c *simConn) RemoteAddr() net.Addr { return &net.UnixAddr{Name: c.to} }

func (c *simConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

func (c *simConn) SetReadDeadline(t time.Time) error {
	c.in.mu.Lock()
	c.in.deadline = t
	c.in.mu.Unlock()
	wait.Wake(c.in.wake)
	return nil
}

func (c *simConn) SetWriteDeadline(time.Time) error { return nil } // a write never waits

// preface returns the bytes that a dialer sends first. It spells out the released format, for ids below 128 bytes.
func preface(cluster, from, to string) []byte {
	return fmt.Appendf(nil, "logdrft1%c%s%c%s%c%s", len(cluster), cluster, len(from), from, len(to), to)
}
