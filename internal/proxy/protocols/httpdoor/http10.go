package httpdoor

import (
	"net/http"
	"strconv"
)

const (
	nginxHeaderBytes    = 4 << 10 // nginx turns a response with more headers into 502
	maxShownBytesHTTP10 = 3 << 10
	// lateHeaderBytes covers the status line, and the headers that are set after those of a record.
	lateHeaderBytes = 320
	lineOverhead    = len(": \r\n")
)

// isHTTP10 returns whether the request uses HTTP/1.0, as nginx does by default. A body without Content-Length then ends
// with its connection, so it looks complete even if the proxy was killed.
func (x *exchange) isHTTP10() bool { return !x.r.ProtoAtLeast(1, 1) }

// sizedWriter sets Content-Length for a body that comes in one Write, as that of a unary Connect call does.
type sizedWriter struct{ http.ResponseWriter }

func (w sizedWriter) Write(body []byte) (int, error) {
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	return w.ResponseWriter.Write(body)
}

// shownBytesForHTTP10 returns how many bytes a record's key and headers may add to h.
func shownBytesForHTTP10(h http.Header) int {
	free := nginxHeaderBytes - lateHeaderBytes
	for name, values := range h {
		for _, value := range values {
			free -= len(name) + len(value) + lineOverhead
		}
	}
	return min(free, maxShownBytesHTTP10)
}
