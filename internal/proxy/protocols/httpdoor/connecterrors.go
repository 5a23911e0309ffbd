package httpdoor

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/pkg/apierr"
)

// connectError converts an error, including its details and its reason, to a Connect error.
func connectError(err error) *connect.Error {
	st, isStatus := status.FromError(err)
	if !isStatus {
		st = status.FromContextError(err)
	}
	out := connect.NewError(connect.Code(st.Code()), errors.New(st.Message()))
	for _, packed := range st.Proto().GetDetails() {
		if detail, err := connect.NewErrorDetail(packed); err == nil {
			out.AddDetail(detail)
		}
	}
	info, _ := apierr.From(st.Err())
	out.Meta().Set(rpcserver.ReasonTrailer, rpcserver.ReasonOf(info))
	return out
}

// serve lets connect-go serve the call. If connect-go refuses the request before it calls a handler, serve returns that
// refusal instead of sending it. The library has no hook for those errors, so they would lack a reason.
func (c *rpcCall) serve(h http.Handler, w http.ResponseWriter, r *http.Request) error {
	out := &rpcWriter{ResponseWriter: w, call: c}
	h.ServeHTTP(out, r)
	if c.hasBegun {
		return nil
	}
	return out.takeRefusal()
}

// rpcWriter holds back what connect-go writes before the call has begun. It also drops the flush that connect-go makes
// after each message of a server stream. It still flushes after the header and the trailer.
type rpcWriter struct {
	http.ResponseWriter
	call *rpcCall

	heldStatus int
	heldBody   []byte
}

func (w *rpcWriter) WriteHeader(status int) {
	if w.call.hasBegun {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.heldStatus = status
}

func (w *rpcWriter) Write(b []byte) (int, error) {
	if w.call.hasBegun {
		return w.ResponseWriter.Write(b)
	}
	w.heldBody = append(w.heldBody, b...)
	return len(b), nil
}

func (w *rpcWriter) Flush() {
	if w.call.hasBegun && !w.call.isInBurst {
		_ = http.NewResponseController(w.ResponseWriter).Flush() // the next write fails too
	}
}

// takeRefusal returns the error that connect-go has written, and removes it from the headers.
func (w *rpcWriter) takeRefusal() error {
	if w.heldStatus == http.StatusUnsupportedMediaType {
		return invalidAs(w.heldStatus, "send one of these as Content-Type: %s", w.Header().Get("Accept-Post"))
	}
	h := w.Header()
	defer maps.DeleteFunc(h, func(name string, _ []string) bool {
		return strings.HasPrefix(name, http.TrailerPrefix) || strings.HasPrefix(name, "Grpc-Status") || name == "Grpc-Message"
	})
	for _, prefix := range []string{"", http.TrailerPrefix} { // gRPC-Web, and gRPC
		if code, err := strconv.ParseUint(h.Get(prefix+"Grpc-Status"), 10, 32); err == nil {
			message, _ := url.PathUnescape(h.Get(prefix + "Grpc-Message")) // connect-go has escaped it
			return libraryError(connect.Code(code), message)
		}
	}
	type wireError struct {
		Code    connect.Code `json:"code"`
		Message string       `json:"message"`
	}
	var unary wireError
	if json.Unmarshal(w.heldBody, &unary) == nil {
		return libraryError(unary.Code, unary.Message)
	}
	const prefixBytes = 5 // of each message in a stream
	var end struct {
		Error wireError `json:"error"`
	}
	if json.Unmarshal(w.heldBody[min(prefixBytes, len(w.heldBody)):], &end) == nil {
		return libraryError(end.Error.Code, end.Error.Message)
	}
	// connect-go has compressed the error, which is long only if it quotes the request.
	return apierr.Invalid{Why: "the request does not fit the method's message: check the names of its fields"}
}

// refusedSize captures the size from connect-go's refusal of a large message.
var refusedSize = regexp.MustCompile(`message size (\d+)`)

// libraryError converts an error with which connect-go refuses a request.
func libraryError(code connect.Code, message string) error {
	switch code {
	case connect.CodeResourceExhausted:
		size := int64(rpcserver.UnknownSize)
		if m := refusedSize.FindStringSubmatch(message); m != nil {
			size, _ = strconv.ParseInt(m[1], 10, 64) // it was printed from an int64
		}
		return rpcserver.TooLarge("the message", size, maxJSONBytes)
	case connect.CodeInvalidArgument:
		return apierr.Invalid{Why: message}
	default:
		return status.Error(codes.Code(code), message)
	}
}
