package httpdoor

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/net/netlimit"
	"github.com/logd-io/logd/internal/recordjson"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/inproc"
	"github.com/logd-io/logd/pkg/proxy/internal/caller"
	"github.com/logd-io/logd/pkg/record"
)

// exchange is one request with its response.
type exchange struct {
	door   *Door
	w      http.ResponseWriter
	r      *http.Request
	conn   *Conn
	caller *caller.Caller // set by the guards
	memory exchangeMemory

	method    protoreflect.MethodDescriptor // of a call that connect-go serves
	isInBurst bool                          // streamRPC is writing a message, and will flush by itself

	// Only a plain route sets these fields:
	topic     string
	params    params
	due       recordjson.Due // from Logd-Delay
	steps     int            // how often step was called
	isGzipped bool           // the body needs decompression
	position  []string       // the logd-position of the last call that reported one
}

// passedHeaders are the headers that become metadata of a call. No other header reaches a service.
var passedHeaders = [...]struct{ header, key string }{
	{"Idempotency-Key", record.MetadataRequestID}, {"Logd-Request-Id", record.MetadataRequestID},
	{"Logd-Session", record.MetadataSession}, {"Logd-Routing-Key", record.MetadataRoutingKey},
	{"Logd-Position", record.MetadataPosition}, {"Traceparent", "traceparent"}, {"Tracestate", "tracestate"},
}

// SharedSession is the session of a principal's HTTP requests, and of its gRPC calls with a token.
const SharedSession = caller.SharedSession

// callContext returns ctx with the caller, the peer and the metadata that the services expect.
func (x *exchange) callContext(ctx context.Context) context.Context {
	md := metadata.MD{}
	for _, p := range passedHeaders {
		if values := x.r.Header[p.header]; values != nil {
			md[p.key] = append(md[p.key], values...)
		}
	}
	from := &peer.Peer{Addr: x.conn.RemoteAddr(), LocalAddr: x.conn.LocalAddr(), AuthInfo: Caller(x.caller.Name)}
	ctx = netlimit.WithWatcher(peer.NewContext(ctx, from), x.conn)
	return x.caller.NewCallContext(ctx, md)
}

// call makes a unary call, and decodes its response into resp.
func (x *exchange) call(ctx context.Context, method string, req, resp proto.Message) error {
	if x.params.err != nil {
		return x.params.err
	}
	message, err := proto.Marshal(req)
	if err != nil {
		return apierr.Invalid{Why: err.Error()}
	}
	if len(message) > x.door.cfg.MaxMessageBytes {
		return tooLarge("the request", x.door.cfg.MaxMessageBytes)
	}
	x.memory.holdResponse(nil)
	reply, err := x.door.cfg.Services.Unary(ctx, method, message)
	if position := reply.Header[record.MetadataPosition]; position != nil {
		x.position = position
	}
	if err != nil {
		return withCancelReason(ctx, err)
	}
	return x.memory.decodeResponse(ctx, reply.Message, resp)
}

// step runs one of the many calls of a long append or list. If a limit refuses a call after the first, it waits and
// retries, as a stream does. Otherwise a request larger than a rate limit's burst could never succeed.
func (x *exchange) step(ctx context.Context, call func() error) error {
	x.steps++
	if x.steps == 1 {
		return call()
	}
	ctx, cancel := x.door.interruptible(ctx)
	defer cancel(nil)
	for deadline := time.Now().Add(x.door.timeout); x.door.draining.Err() == nil; {
		err := call()
		info, _ := apierr.From(err)
		if info.Reason != apierr.ReasonOverloaded || info.RetryAfter() > time.Until(deadline) {
			return err
		}
		if err := wait.Sleep(ctx, max(info.RetryAfter(), time.Millisecond)); err != nil {
			return err
		}
	}
	return apierr.Draining{}
}

// callNoContent makes a unary call whose response is empty, and responds with 204.
func (x *exchange) callNoContent(ctx context.Context, method string, req proto.Message) error {
	if err := x.call(ctx, method, req, new(emptypb.Empty)); err != nil {
		return err
	}
	return x.sendValue(nil)
}

// stream makes a call that responds with a stream.
func (x *exchange) stream(ctx context.Context, method string, req []byte, sink inproc.Sink) (metadata.MD, error) {
	sink.Abort = x.abort
	x.memory.holdResponse(nil)
	trailer, err := x.door.cfg.Services.Stream(ctx, method, inproc.Single(req), sink)
	return trailer, withCancelReason(ctx, err)
}

// withCancelReason returns a call's error unchanged, unless the door has cancelled the call. It then returns the door's
// reason.
func withCancelReason(ctx context.Context, err error) error {
	if st, ok := status.FromError(context.Cause(ctx)); ok && st != nil && status.Code(err) == codes.Canceled {
		return st.Err()
	}
	return err
}

// writeHeader writes the status and the headers of the response.
func (x *exchange) writeHeader(code int, contentType string) {
	x.w.Header().Set("Content-Type", contentType)
	if x.position != nil {
		x.w.Header()["Logd-Position"] = x.position
	}
	x.w.WriteHeader(code)
}

// send responds with body.
func (x *exchange) send(contentType string, body []byte) error {
	return x.sendAs(http.StatusOK, contentType, body)
}

// sendAs is like send, with any status.
func (x *exchange) sendAs(code int, contentType string, body []byte) error {
	// Binary values are often compressed already.
	if code == http.StatusOK && len(body) >= minGzipBytes && utf8.Valid(body) {
		if z := x.compressor(); z != nil {
			defer closeCompressor(z)
			x.writeHeader(code, contentType)
			_, _ = z.Write(body) // fails only when the client has gone
			return nil
		}
	}
	x.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	x.writeHeader(code, contentType)
	_, _ = x.w.Write(body) // fails only when the client has gone
	return nil
}

// answer responds with v as JSON.
func (x *exchange) answer(code int, v any) error {
	// The call has had its effect, so OVERLOADED would be wrong here.
	if err := x.memory.encoding.Wait(x.r.Context(), x.memory.jsonCost); err != nil {
		return err
	}
	return writeJSON(jsonResponse{x, code}, v)
}

// jsonResponse sends the one Write of a json.Encoder as the whole response, which saves a copy.
type jsonResponse struct {
	x    *exchange
	code int
}

func (r jsonResponse) Write(body []byte) (int, error) {
	return len(body), r.x.sendAs(r.code, "application/json", body)
}

// writeJSON writes v as one line.
func writeJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// isAccepted returns whether the client asks for mediaType by name.
func (x *exchange) isAccepted(mediaType string) bool {
	return strings.Contains(strings.ToLower(strings.Join(x.r.Header["Accept"], ",")), mediaType)
}

// convertAll converts each item with the given function. The result is never null in JSON.
func convertAll[T, S any](items []T, convert func(T) S) []S {
	converted := make([]S, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}
