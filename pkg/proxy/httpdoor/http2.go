package httpdoor

import (
	"net/http"
	"time"
)

// The flow-control windows: how much a client may send before a handler reads it. A client stream that is held back
// keeps its share of the connection's window, so that window has room for many streams.
const (
	streamWindowBytes = 128 << 10
	connWindowBytes   = 3 << 20
)

// timedStream is the ResponseWriter of an HTTP/2 stream. A client can stall one stream while it keeps reading the
// connection, so each write has its own deadline. Between writes there is none, since a deadline ends even an idle
// stream.
type timedStream struct {
	http.ResponseWriter
	timeout time.Duration
}

func (s timedStream) setDeadline(t time.Time) {
	_ = http.NewResponseController(s.ResponseWriter).SetWriteDeadline(t) // never fails on HTTP/2
}

func (s timedStream) arm() { s.setDeadline(time.Now().Add(s.timeout)) }

func (s timedStream) Write(b []byte) (int, error) {
	s.arm()
	defer s.setDeadline(time.Time{})
	return s.ResponseWriter.Write(b)
}

func (s timedStream) FlushError() error {
	s.arm()
	defer s.setDeadline(time.Time{})
	return http.NewResponseController(s.ResponseWriter).Flush()
}

func (s timedStream) Flush() { _ = s.FlushError() } // the next write fails too

// abort breaks off the answer, also in the middle of a write. Other streams of the connection go on.
func (x *exchange) abort() {
	if s, ok := x.w.(timedStream); ok {
		s.setDeadline(time.Unix(1, 0))
	} else {
		x.conn.Abort()
	}
}

// setReadDeadline changes the time limit of the request's body. The zero time lifts it.
func (x *exchange) setReadDeadline(t time.Time) {
	w := x.w
	if s, ok := w.(timedStream); ok {
		w = s.ResponseWriter
	}
	_ = http.NewResponseController(w).SetReadDeadline(t) // fails only when the client has gone
}
