package httpdoor

import (
	"net/http"
	"time"
)

// The flow-control windows: how much a client may send before a handler reads it. A client stream that is held back
// keeps its share of the connection's window, so that window has capacity for many streams.
const (
	streamWindowBytes = 128 << 10
	connWindowBytes   = 3 << 20
)

// timedStream is the ResponseWriter of an HTTP/2 stream. A client can stall one stream while it keeps reading the
// connection, so each write has its own deadline. Between writes there is none, since a deadline ends even an idle
// stream.
type timedStream struct {
	http.ResponseWriter
	conn *Conn
}

func (s timedStream) setDeadline(t time.Time) {
	_ = http.NewResponseController(s.ResponseWriter).SetWriteDeadline(t) // never fails on HTTP/2
}

// arm sets the deadline of the next write, and returns it.
func (s timedStream) arm() time.Time {
	deadline := s.conn.writeDeadline()
	s.setDeadline(deadline)
	return deadline
}

func (s timedStream) disarm(deadline time.Time, err *error) {
	s.setDeadline(time.Time{})
	s.conn.noteWrite(deadline, *err)
}

func (s timedStream) Write(b []byte) (_ int, err error) {
	defer s.disarm(s.arm(), &err)
	return s.ResponseWriter.Write(b)
}

func (s timedStream) FlushError() (err error) {
	defer s.disarm(s.arm(), &err)
	return http.NewResponseController(s.ResponseWriter).Flush()
}

func (s timedStream) Flush() { _ = s.FlushError() } // the next write fails too

// abort breaks off the response, also in the middle of a write. Other streams of the connection go on.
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
