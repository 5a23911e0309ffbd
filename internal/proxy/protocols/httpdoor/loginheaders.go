package httpdoor

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"golang.org/x/net/http2"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/wire/authtoken"
)

// maxLoginHeaderBytes replaces Config.MaxHeaderBytes on a listener with issuers. A login proxy sends a person's groups
// several times: oauth2-proxy makes about 50 KiB of the token, its cookie and X-Forwarded-Groups for 200 groups.
const maxLoginHeaderBytes = 96 << 10

// headerBytes returns the size of a request's URL and headers.
func headerBytes(r *http.Request) int {
	size := len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	return size
}

// dropLoginHeaders frees the headers of a login proxy, which the API never reads. If the rest is still too large, it
// responds and returns false. So a request holds maxLoginHeaderBytes only until its handler begins.
func (d *Door) dropLoginHeaders(w http.ResponseWriter, r *http.Request) bool {
	for name := range r.Header {
		isUnused := name == "Cookie" || strings.HasPrefix(name, "X-")
		if isUnused && !strings.EqualFold(name, d.cfg.RequireHeader) {
			delete(r.Header, name)
		}
	}
	size := headerBytes(r)
	if size <= authtoken.SizeWithHeaders {
		return true
	}
	token, _ := tokens.Bearer(r.Header["Authorization"])
	err := authtoken.CheckSize(len(token))
	if err == nil {
		err = fmt.Errorf("the URL and the headers have %d bytes without cookies and X-*, which exceeds the limit of %d: send fewer or shorter ones", size, authtoken.SizeWithHeaders)
	}
	// No budget counts a refusal that its client leaves unread.
	clear(r.Header)
	*r.URL = url.URL{}
	r.RequestURI = ""
	r.Host = ""
	w.Header().Set("Connection", "close")
	http.Error(w, err.Error(), http.StatusRequestHeaderFieldsTooLarge)
	return false
}

// Read waits for memory before it reads more of a request's large headers, since a client can leave them unfinished.
// Connections that nobody has identified reserve nothing, or strangers could use up the budget. Their number is limited.
func (c *Conn) Read(b []byte) (int, error) {
	if c.headers == nil {
		return c.Conn.Read(b)
	}
	if err := c.headers.reserve(c.api.closed, c.callers.IsKept); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(b)
	c.headers.scan(b[:n])
	return n, err
}

const (
	frameHeaderBytes = 9
	// smallHeaderBytes is covered by the memory of a connection. It is also the limit of an HTTP/2 frame.
	smallHeaderBytes = 16 << 10
)

// headerMeter follows the bytes of a connection, to reserve memory while net/http is in the middle of large headers.
type headerMeter struct {
	mu       sync.Mutex            // guards all fields
	memory   membudget.Reservation // of the use Requests
	isLarge  bool                  // the unfinished headers need memory
	isClosed bool
	preface  int // how much of HTTP/2's preface has arrived
	isHTTP1  bool

	// Only HTTP/1 uses these fields:
	isInBody bool // the request's headers are complete
	size     int  // of the unfinished headers

	// Only HTTP/2 uses these fields:
	head      []byte // the part of a frame's header that has arrived
	left      int    // how much of the frame's payload has not arrived
	endsBlock bool   // the frame is the last one of a request's headers
}

// reserve holds the memory for the largest headers while large ones are unfinished, or returns OVERLOADED.
func (m *headerMeter) reserve(ctx context.Context, isKept func() bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isClosed || !m.isLarge || !isKept() {
		return nil
	}
	return m.memory.WaitBriefly(ctx, 2*maxLoginHeaderBytes) // a growing buffer can be twice as large as its content
}

// scan takes the next bytes of the connection.
func (m *headerMeter) scan(b []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if rest := http2.ClientPreface[m.preface:]; rest != "" && !m.isHTTP1 {
		n := min(len(rest), len(b))
		m.isHTTP1 = string(b[:n]) != rest[:n]
		m.preface += n
		b = b[n:]
	}
	switch {
	case !m.isHTTP1:
		m.scanFrames(b)
	case !m.isInBody:
		m.size += len(b)
		m.isLarge = m.size > smallHeaderBytes
	}
}

// scanFrames takes headers of several frames for large, whatever their length: HPACK expands a byte to a whole field.
// mu is held.
//
//	length (3) | type (1) | flags (1) | stream (4) | payload
func (m *headerMeter) scanFrames(b []byte) {
	for len(b) > 0 {
		if m.left > 0 {
			n := min(m.left, len(b))
			m.left -= n
			b = b[n:]
		} else {
			n := min(frameHeaderBytes-len(m.head), len(b))
			m.head = append(m.head, b[:n]...)
			b = b[n:]
			if len(m.head) < frameHeaderBytes {
				return
			}
			m.beginFrame()
		}
		if m.left == 0 && m.endsBlock {
			m.endHeaders()
		}
	}
}

// beginFrame reads a complete head. mu is held.
func (m *headerMeter) beginFrame() {
	kind, flags := http2.FrameType(m.head[3]), http2.Flags(m.head[4])
	hasHeaders := kind == http2.FrameHeaders || kind == http2.FrameContinuation
	m.left = int(m.head[0])<<16 | int(m.head[1])<<8 | int(m.head[2])
	m.endsBlock = hasHeaders && flags.Has(http2.FlagHeadersEndHeaders)
	m.isLarge = m.isLarge || hasHeaders && !m.endsBlock
	m.head = m.head[:0]
}

// endHeaders releases the memory. mu is held.
func (m *headerMeter) endHeaders() {
	m.isLarge = false
	m.size = 0
	m.memory.Release()
}

// noteState learns from net/http where the headers of HTTP/1 begin and end. A nil meter does nothing.
func (m *headerMeter) noteState(state http.ConnState) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isClosed = m.isClosed || state == http.StateClosed
	if m.isHTTP1 || m.isClosed {
		m.isInBody = state == http.StateActive
		m.endHeaders()
	}
}
