package httpdoor

import (
	"bytes"
	"context"
	"net/http"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/limits/membudget"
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
		if size := page.Len() + proto.Size(r); size > membudget.SmallBytes {
			cost := 2*size + jsonCost(r.GetValue())
			if page.Len() > 0 && !x.memory.body.Try(cost) {
				return inproc.ErrEnough
			}
			if err := x.memory.body.WaitBriefly(ctx, cost); err != nil { // an empty page would mean the end of the topic
				return err
			}
		}
		if err := writeRecord(&page, r); err != nil {
			return err
		}
		// A page does not hold much memory while its next record waits for some.
		if sent.next++; page.Len() >= pageBytes || page.Len() >= pageBytes/16 && x.memory.account.IsShort(membudget.Streams) {
			return inproc.ErrEnough
		}
		return nil
	})
	if err != nil {
		return err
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
