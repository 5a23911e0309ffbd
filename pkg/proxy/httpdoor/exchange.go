package httpdoor

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/inproc"
	"github.com/logd-io/logd/pkg/proxy/tokens"
	"github.com/logd-io/logd/pkg/record"
)

// exchange is one request with its answer.
type exchange struct {
	door   *Door
	w      http.ResponseWriter
	r      *http.Request
	conn   *Conn
	caller string
	grant  *tokens.Grant // nil: the caller needed no token
	held   int           // bytes of door.bodies

	// Of a plain route:
	topic    string
	query    url.Values
	position []string // the logd-position of the last call that told one
}

// passedHeaders are the headers that become metadata of a call. No other header reaches a service.
var passedHeaders = [...]struct{ header, key string }{
	{"Idempotency-Key", record.MetadataRequestID}, {"Logd-Request-Id", record.MetadataRequestID},
	{"Logd-Session", record.MetadataSession}, {"Logd-Routing-Key", record.MetadataRoutingKey},
	{"Logd-Position", record.MetadataPosition}, {"Traceparent", "traceparent"}, {"Tracestate", "tracestate"},
}

// sharedSession is the session of a principal's requests on a TLS listener. A session for each
// connection would not do, since HTTP clients change connections from request to request.
const sharedSession = "logd-http"

// callContext returns ctx with the peer and the metadata that the services expect.
func (x *exchange) callContext(ctx context.Context) context.Context {
	md := metadata.MD{}
	for _, p := range passedHeaders {
		if values := x.r.Header[p.header]; values != nil {
			md[p.key] = append(md[p.key], values...)
		}
	}
	// The position that one client sends must not speak for the principal's other clients.
	if x.door.cfg.TLS && md[record.MetadataSession] == nil && md[record.MetadataPosition] == nil {
		md[record.MetadataSession] = []string{sharedSession}
	}
	from := &peer.Peer{Addr: x.conn.RemoteAddr(), LocalAddr: x.conn.LocalAddr(), AuthInfo: Caller(x.caller)}
	return metadata.NewIncomingContext(peer.NewContext(ctx, from), md)
}

// call makes a unary call, and decodes its answer into resp.
func (x *exchange) call(ctx context.Context, method string, req, resp proto.Message) error {
	message, err := proto.Marshal(req)
	if err != nil {
		return apierr.Invalid{Why: err.Error()}
	}
	if len(message) > x.door.cfg.MaxMessageBytes {
		return tooLarge("the request", x.door.cfg.MaxMessageBytes)
	}
	reply, err := x.door.cfg.Services.Unary(ctx, method, message)
	if position := reply.Header[record.MetadataPosition]; position != nil {
		x.position = position
	}
	if err != nil {
		return err
	}
	return proto.Unmarshal(reply.Message, resp)
}

// stream makes a call that answers with a stream. If a status is the cause of the end of ctx, that
// is the error.
func (x *exchange) stream(ctx context.Context, method string, req []byte, sink inproc.Sink) (metadata.MD, error) {
	sink.Abort = x.conn.Abort
	trailer, err := x.door.cfg.Services.Stream(ctx, method, req, sink)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		if _, ok := status.FromError(cause); ok {
			err = cause
		}
	}
	return trailer, err
}

// begin writes the head of the answer.
func (x *exchange) begin(code int, contentType string) {
	x.w.Header().Set("Content-Type", contentType)
	if x.position != nil {
		x.w.Header()["Logd-Position"] = x.position
	}
	x.w.WriteHeader(code)
}

// send answers with body.
func (x *exchange) send(contentType string, body []byte) error {
	x.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	x.begin(http.StatusOK, contentType)
	_, _ = x.w.Write(body) // fails only when the client has gone
	return nil
}

// answer answers with v as JSON.
func (x *exchange) answer(code int, v any) error {
	x.begin(code, "application/json")
	_ = writeJSON(x.w, v) // fails only when the client has gone
	return nil
}

// writeJSON writes v as one line.
func writeJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// accepts returns whether the client asks for mediaType by name.
func (x *exchange) accepts(mediaType string) bool {
	return strings.Contains(strings.ToLower(strings.Join(x.r.Header["Accept"], ",")), mediaType)
}

// number returns the query's parameter of that name, or otherwise if it is absent.
func (x *exchange) number(name string, otherwise uint64) (uint64, error) {
	if !x.query.Has(name) {
		return otherwise, nil
	}
	return parseNumber(name, x.query.Get(name))
}

func parseNumber(field, text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, apierr.Invalid{Field: field, Why: fmt.Sprintf("%.40q is not a whole number from 0 on", text)}
	}
	return n, nil
}

// flag returns the query's parameter of that name, or false if it is absent.
func (x *exchange) flag(name string) (bool, error) {
	set, err := strconv.ParseBool(x.query.Get(name))
	if err != nil && x.query.Has(name) {
		return false, apierr.Invalid{Field: name, Why: "write true or false"}
	}
	return set, nil
}

// pause waits for d. It returns the cause if ctx ends first.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
