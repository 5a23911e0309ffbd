package httpdoor

import (
	"bytes"
	"context"
	"net/http"
	"strconv"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/proxy/inproc"
)

const (
	pageBytes = 1 << 20 // a page ends with the record that reaches this size

	nginxHeaderBytes    = 4 << 10 // nginx turns a response with more headers into 502
	maxShownBytesHTTP10 = 3 << 10
	// lateHeaderBytes covers the status line, and the headers that are set after those of a record.
	lateHeaderBytes = 320
	lineOverhead    = len(": \r\n")
)

// isHTTP10 returns whether the request uses HTTP/1.0, as nginx does by default. A body without Content-Length then ends
// with its connection, so it looks complete even if the proxy was killed.
func (x *exchange) isHTTP10() bool { return !x.r.ProtoAtLeast(1, 1) }

// sendPage responds with the first records of s, and with their length. The page counts as a body in memory.
func (x *exchange) sendPage(ctx context.Context, s span) error {
	var page bytes.Buffer
	sent := span{s.topicID, s.first, s.first}
	err := x.readSpan(ctx, s, func(r *logv1.Record) error {
		before := page.Len()
		if err := writeJSON(&page, recordToJSON(r)); err != nil {
			return err
		}
		if !x.door.bodies.take(x.caller, page.Len()-before) {
			page.Truncate(before)
			return inproc.ErrEnough
		}
		x.bodyBytes += page.Len() - before
		if sent.next++; page.Len() >= pageBytes {
			return inproc.ErrEnough
		}
		return nil
	})
	if err != nil {
		return err
	}
	if page.Len() == 0 && s.first < s.next { // an empty page would mean the end of the topic
		return x.refuse("bodies", errBodyBudget)
	}
	x.setListHeaders(sent)
	return x.send(linesType, page.Bytes())
}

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
