package httpdoor

// This file gets a response to a client whose body the server does not want. Closing a connection or a stream with
// unread data resets it. A client that sends its whole request before it reads then sees only the reset.

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/logd-io/logd/internal/base/net/netlimit"
)

const (
	// maxSkippedBytes is the largest body that is read before its refusal, so that the connection stays usable.
	maxSkippedBytes = 2 * maxLinesBytes
	// connPause is the silence after which an HTTP/1 client counts as done with an unwanted body.
	connPause = 5 * time.Second
	// streamPause is connPause for HTTP/2. It is shorter, since some clients stop sending and wait for the stream's end.
	streamPause = time.Second
)

// discard reads r and drops the bytes, until r ends, is silent for pause, or ctx ends. It returns how many it has read.
func discard(ctx context.Context, r io.Reader, setDeadline func(time.Time), pause time.Duration) (total int64) {
	buffer := make([]byte, 16<<10)
	for ctx.Err() == nil {
		setDeadline(time.Now().Add(pause))
		n, err := r.Read(buffer)
		total += int64(n)
		if err != nil {
			break
		}
	}
	return total
}

// discardContext limits the time for an unwanted body to that for a request. A drain does not wait for one.
func (d *Door) discardContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(d.draining, d.timeout)
}

// deliverRefusal calls respond, and disposes of the unread part of the request's body.
func (x *exchange) deliverRefusal(respond func()) {
	isModerate := 0 <= x.r.ContentLength && x.r.ContentLength <= maxSkippedBytes
	keepsConn := x.w.Header().Get("Connection") != "close" && x.r.Header.Get("Expect") == ""
	switch {
	case isModerate && keepsConn:
		_, _ = io.CopyN(io.Discard, x.r.Body, x.r.ContentLength) // the refusal stands anyway
		respond()
	case x.r.ProtoMajor == 2 && !IsGRPCType(x.r.Header.Get("Content-Type")): // gRPC clients expect a reset
		x.deliverOnStream(respond)
	default:
		respond() // in HTTP/1, Conn.Close reads the rest
	}
}

// deliverOnStream calls respond, and keeps the HTTP/2 stream open while its client sends.
func (x *exchange) deliverOnStream(respond func()) {
	ctx, cancel := x.api.discardContext()
	defer cancel()
	// The first read may send "100 Continue", which must not follow the response. A small body also ends here.
	hasMore := discard(ctx, io.LimitReader(x.r.Body, streamWindowBytes), x.setReadDeadline, streamPause) == streamWindowBytes
	respond()
	if hasMore && http.NewResponseController(x.w).Flush() == nil {
		discard(ctx, x.r.Body, x.setReadDeadline, streamPause)
	}
}

// Close closes the connection. If the client may still be sending a request, Close first ends the response and blocks
// until the client stops (RFC 9112, 9.6). That also covers the refusals that net/http sends by itself, such as 431.
func (c *Conn) Close() error {
	if c.mayBeSending.Swap(false) && c.api.draining.Err() == nil {
		c.linger()
	}
	return c.Conn.Close()
}

func (c *Conn) linger() {
	ctx, cancel := c.api.discardContext()
	defer cancel()
	stop := context.AfterFunc(ctx, c.Abort)
	defer stop()
	_ = netlimit.CloseWrite(c.Conn) // if the client has gone, the read fails too
	discard(ctx, c.Conn, func(t time.Time) { _ = c.SetReadDeadline(t) }, connPause)
}
