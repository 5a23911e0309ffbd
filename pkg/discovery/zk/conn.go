package zk

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/observe/errline"
)

const (
	maxResponseBytes        = 1 << 20  // the largest response in bytes that is kept; a server's default limit
	maxSkippedBytes         = 64 << 20 // the largest response in bytes that is skipped
	maxConnectResponseBytes = 1 << 10  // the largest response to connect in bytes; 41 are usual
	closeTimeout            = time.Second

	minSessionTimeout, maxSessionTimeout = 500 * time.Millisecond, 2 * time.Minute
)

// ErrLost is returned by the methods of a Conn whose connection has ended.
var ErrLost = errors.New("the connection to ZooKeeper is lost")

// Conn is a connection with one session. It is safe for concurrent use.
type Conn struct {
	raw     net.Conn
	server  string
	timeout time.Duration // the timeout of the session, as the server granted it
	acl     []acl         // for the znodes that this Conn makes

	writeMu sync.Mutex // held while a request is written

	mu      sync.Mutex
	xid     int32                    // the id of the newest request; guarded by mu
	calls   map[int32]chan reply     // the callers that wait for a response, by xid; guarded by mu
	watches map[string]chan struct{} // closed when that path may have changed; guarded by mu
	err     error                    // why the connection has ended; guarded by mu

	lost    chan struct{} // closed when the connection has ended
	workers sync.WaitGroup
}

type reply struct {
	body []byte
	err  error
}

// Dial connects to one of the servers. It tries each of them once, in random order, until ctx
// ends. The Conn stays open until Close, even if ctx ends.
func Dial(ctx context.Context, cfg Config) (*Conn, error) {
	return (&Dialer{Config: cfg}).Dial(ctx)
}

// Dialer opens successive connections, and remembers the server of the previous one. It is safe for concurrent use.
type Dialer struct {
	Config Config

	last atomic.Value // the server of the last connection, a string
}

// Dial is like the function Dial, but tries the previous connection's server after all others. That server may hang,
// and an attempt there could outlast the old session.
func (d *Dialer) Dial(ctx context.Context) (*Conn, error) {
	servers := d.Config.shuffled()
	last, _ := d.last.Load().(string)
	if i := slices.Index(servers, last); i >= 0 {
		servers = append(slices.Delete(servers, i, i+1), last)
	}
	var errs []error
	for _, server := range servers {
		c, err := dial(ctx, d.Config, server)
		if err == nil {
			d.last.Store(server)
			return c, nil
		}
		errs = append(errs, fmt.Errorf("ZooKeeper at %s: %w", server, err))
		if ctx.Err() != nil {
			break
		}
	}
	return nil, errline.Errors(errs)
}

func dial(ctx context.Context, cfg Config, server string) (c *Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	user, err := cfg.credentials()
	if err != nil {
		return nil, err
	}
	raw, err := cfg.connect(ctx, server)
	if err != nil {
		return nil, err
	}
	// From here on, the end of ctx closes the connection, so that nothing blocks longer.
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer func() {
		if !stop() {
			why := fmt.Errorf("it does not respond: %w", context.Cause(ctx))
			if err != nil {
				why = fmt.Errorf("%w (%w)", why, err)
			}
			err = why
		}
		switch {
		case err == nil:
		case c != nil:
			c.disconnect()
			c = nil
		default:
			_ = raw.Close()
		}
	}()
	timeout, err := openSession(raw, cfg.sessionTimeout())
	if err != nil {
		return nil, err
	}
	c = &Conn{
		raw: raw, server: server, timeout: timeout,
		acl:     []acl{{permAll, "world", "anyone"}},
		calls:   map[int32]chan reply{},
		watches: map[string]chan struct{}{},
		lost:    make(chan struct{}),
	}
	c.workers.Go(c.read) // passes responses on until the connection ends
	c.workers.Go(c.ping) // keeps the session alive
	if user != "" {
		c.acl = []acl{{permAll, "auth", ""}, {permRead, "world", "anyone"}}
		var body encoder
		body.int32(0)
		body.string("digest")
		body.string(user)
		if _, err := c.do(ctx, xidAuth, opAuth, body); err != nil {
			return c, fmt.Errorf("authenticate: %w", err)
		}
	}
	return c, nil
}

// openSession opens a session and returns its timeout.
func openSession(raw net.Conn, timeout time.Duration) (time.Duration, error) {
	var e encoder
	e.int32(0)
	e.int64(0)
	e.int32(int32(timeout.Milliseconds()))
	e.int64(0)
	e.string(string(make([]byte, 16))) // the password for a new session
	e.bool(false)
	if err := writeFrame(raw, e); err != nil {
		return 0, err
	}
	n, err := frameLen(raw, 0, maxConnectResponseBytes)
	if errors.Is(err, io.EOF) {
		return 0, fmt.Errorf("it opens no session, so it may lack a quorum or expect TLS: %w", err)
	} else if err != nil {
		return 0, err
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(raw, body); err != nil {
		return 0, err
	}
	d := decoder{rest: body}
	d.int32()
	granted := d.int32()
	session := d.int64()
	switch {
	case d.err != nil:
		return 0, d.err
	case session == 0 || granted <= 0:
		return 0, errors.New("it opened no session")
	}
	// The server may grant an unreasonable timeout. The bounds only affect how often this side
	// pings.
	return min(max(time.Duration(granted)*time.Millisecond, minSessionTimeout), maxSessionTimeout), nil
}

func writeFrame(w io.Writer, body []byte) error {
	frame := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(body)), uint32(len(body)))
	_, err := w.Write(append(frame, body...))
	return err
}

func frameLen(r io.Reader, minLen, maxLen uint32) (int, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n < minLen || n > maxLen {
		return 0, fmt.Errorf("a response of %d bytes; is this ZooKeeper's client port?", n)
	}
	return int(n), nil
}

// Server returns the address of the server.
func (c *Conn) Server() string { return c.server }

// Lost returns a channel that is closed when the connection has ended. The session then counts as
// lost, too.
func (c *Conn) Lost() <-chan struct{} { return c.lost }

// Err returns why the connection has ended, or nil while it is open.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close ends the session, so that the server removes its ephemeral znodes. It waits for at most a
// second. Calling it again is harmless.
func (c *Conn) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_, _ = c.call(ctx, opClose, nil) // without a response, the session ends by its timeout
	c.disconnect()
	return nil
}

// disconnect ends the connection and waits for its goroutines. It leaves the session to its timeout.
func (c *Conn) disconnect() {
	c.end(net.ErrClosed)
	c.workers.Wait()
}

// end ends the connection. Only the first reason counts.
func (c *Conn) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	c.err = fmt.Errorf("%w (%s): %w", ErrLost, c.server, err)
	_ = c.raw.Close()
	close(c.lost)
	// No event can arrive any more, so the watchers would wait forever.
	for path, changed := range c.watches {
		close(changed)
		delete(c.watches, path)
	}
}

// read passes responses on to the callers until the connection ends.
func (c *Conn) read() {
	for {
		// The server should respond to two pings before this deadline. Enough of the timeout is left to
		// reach another server before the session ends.
		err := c.raw.SetReadDeadline(time.Now().Add(c.timeout * 2 / 3))
		if err == nil {
			err = c.readOne()
		}
		if err != nil {
			c.end(err)
			return
		}
	}
}

func (c *Conn) readOne() error {
	n, err := frameLen(c.raw, replyHeaderBytes, maxSkippedBytes)
	if err != nil {
		return err
	}
	frame := make([]byte, min(n, replyHeaderBytes+maxResponseBytes))
	if n > len(frame) {
		frame = frame[:replyHeaderBytes]
	}
	if _, err := io.ReadFull(c.raw, frame); err != nil {
		return err
	}
	d := decoder{rest: frame}
	xid := d.int32()
	d.int64() // zxid
	r := reply{err: codeError(d.int32())}
	r.body = d.rest
	if n > len(frame) {
		// The oversized body must be consumed, or its bytes would be read as the next frame.
		if _, err := io.CopyN(io.Discard, c.raw, int64(n-len(frame))); err != nil {
			return err
		}
		r = reply{err: ErrTooLarge}
	}
	if xid == xidEvent {
		c.fireWatch(d)
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if waiting := c.calls[xid]; waiting != nil {
		waiting <- r // it has capacity for this response
		delete(c.calls, xid)
	}
	return nil
}

// fireWatch closes the watch of a changed path. Events of the session itself have no path.
func (c *Conn) fireWatch(d decoder) {
	d.int32() // type
	d.int32() // state
	path := string(d.bytes())
	c.mu.Lock()
	defer c.mu.Unlock()
	if changed := c.watches[path]; changed != nil {
		close(changed)
		delete(c.watches, path)
	}
}

// watch returns a channel that is closed when path may have changed. The caller then sends a
// request that sets the watch at the server.
func (c *Conn) watch(path string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed := c.watches[path]
	if changed == nil {
		changed = make(chan struct{})
		if c.err != nil {
			close(changed)
		} else {
			c.watches[path] = changed
		}
	}
	return changed
}

func (c *Conn) ping() {
	tick := time.NewTicker(c.timeout / 4)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := c.write(xidPing, opPing, nil); err != nil {
				c.end(err)
				return
			}
		case <-c.lost:
			return
		}
	}
}

func (c *Conn) write(xid, op int32, body []byte) error {
	var e encoder
	e.int32(xid)
	e.int32(op)
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if err := c.raw.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	return writeFrame(c.raw, append(e, body...))
}

func (c *Conn) call(ctx context.Context, op int32, body []byte) ([]byte, error) {
	c.mu.Lock()
	c.xid = max(c.xid+1, 1) // wraps around to 1 after two billion requests
	xid := c.xid
	c.mu.Unlock()
	return c.do(ctx, xid, op, body)
}

// do sends a request and waits for its response.
func (c *Conn) do(ctx context.Context, xid, op int32, body []byte) ([]byte, error) {
	response := make(chan reply, 1) // capacity 1: Conn.read never blocks, even if the caller has gone
	c.mu.Lock()
	if c.err != nil {
		defer c.mu.Unlock()
		return nil, c.err
	}
	// The call is registered before it is written, or a quick response would find no caller.
	c.calls[xid] = response
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.calls, xid)
	}()
	if err := c.write(xid, op, body); err != nil {
		// A part of the frame may have been written, so the connection cannot carry another request.
		c.end(err)
		return nil, c.Err()
	}
	select {
	case r := <-response:
		return r.body, r.err
	case <-c.lost:
		if len(response) == 0 {
			return nil, c.Err()
		}
		r := <-response // the server responded before it closed, as it does when it refuses a password
		return r.body, r.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
