package httpdoor

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/wire/aclrule"
	"github.com/logd-io/logd/pkg/apierr"
)

// problem is an error as the client gets it. Code and Message are as in the Connect protocol.
type problem struct {
	Code     string            `json:"code"`
	Reason   string            `json:"reason"`
	Message  string            `json:"message"`
	Metadata map[string]string `json:"metadata,omitempty"`
	Count    *int              `json:"count,omitempty"`  // for JSON lines: how many are known to be appended; for jobs: how many are changed
	Routes   []string          `json:"routes,omitempty"` // for a wrong path
	jobOutcomes

	status int
	cause  error
}

func (p *problem) Error() string { return p.Message }

// GRPCStatus returns the status of the error that p describes.
func (p *problem) GRPCStatus() *status.Status { return status.Convert(p.cause) }

var statusByReason = map[apierr.Reason]int{
	apierr.ReasonRequestIDReused: http.StatusUnprocessableEntity,
	apierr.ReasonOutcomeUnknown:  http.StatusGatewayTimeout,
	apierr.ReasonCompacted:       http.StatusGone,
	apierr.ReasonNotLeader:       http.StatusServiceUnavailable,
}

var statusByCode = map[codes.Code]int{
	codes.InvalidArgument:    http.StatusBadRequest,
	codes.Unauthenticated:    http.StatusUnauthorized,
	codes.PermissionDenied:   http.StatusForbidden,
	codes.NotFound:           http.StatusNotFound,
	codes.AlreadyExists:      http.StatusConflict,
	codes.FailedPrecondition: http.StatusConflict,
	codes.Aborted:            http.StatusConflict,
	codes.OutOfRange:         http.StatusRequestedRangeNotSatisfiable,
	codes.ResourceExhausted:  http.StatusTooManyRequests,
	codes.Unimplemented:      http.StatusNotImplemented,
	codes.Unavailable:        http.StatusServiceUnavailable,
	codes.Canceled:           http.StatusGatewayTimeout,
	codes.DeadlineExceeded:   http.StatusGatewayTimeout,
}

// problemOf converts err to a problem. If err has no reason, the name of its code serves as the reason.
func problemOf(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	info, _ := apierr.From(err)
	p := &problem{
		Code: connect.Code(info.Code).String(), Reason: rpcserver.ReasonOf(info), Message: info.Message, Metadata: maps.Clone(info.Metadata),
		status: cmp.Or(statusByReason[info.Reason], statusByCode[info.Code], http.StatusInternalServerError), cause: err,
	}
	maps.DeleteFunc(p.Metadata, func(_, value string) bool { return value == "" })
	if info.Metadata[apierr.KeyTooLarge] != "" {
		p.status = http.StatusRequestEntityTooLarge
	}
	if info.Reason == apierr.ReasonKeyNotFound && info.Metadata[apierr.KeyErased] != "" {
		p.status = http.StatusGone
	}
	return p
}

// withStatus converts err to a problem, and overrides its HTTP status.
func withStatus(code int, err error) *problem {
	p := problemOf(err)
	p.status = code
	return p
}

// withHint is withHintFor the status 400 Bad Request.
func withHint(err error, hint string) error { return withHintFor(http.StatusBadRequest, err, hint) }

// withHintFor converts err to a problem, and appends hint to its message if it has that HTTP status.
func withHintFor(code int, err error, hint string) error {
	p := problemOf(err)
	if p.status == code {
		p.Message += "; " + hint
	}
	return p
}

// invalidAs returns an error with the reason INVALID and the given HTTP status.
func invalidAs(code int, format string, args ...any) error {
	return withStatus(code, apierr.Invalid{Why: fmt.Sprintf(format, args...)})
}

// checkSize refuses a request for the services that gRPC's server would refuse for its size. The HTTP API bypasses that server.
func (d *Door) checkSize(message []byte) error {
	if len(message) > d.cfg.MaxMessageBytes {
		return rpcserver.TooLarge("the request", int64(len(message)), d.cfg.MaxMessageBytes)
	}
	return nil
}

// isTransient returns whether the same request may succeed later.
func (p *problem) isTransient() bool {
	return p.status == http.StatusTooManyRequests || p.status == http.StatusServiceUnavailable || p.status == http.StatusGatewayTimeout
}

// fail responds to a plain route with err.
func (x *exchange) fail(err error) {
	p := problemOf(err)
	switch {
	case p.isTransient() && x.isTail():
		// Send the error as an event: after any status other than 200, a browser never reconnects.
		_ = (&eventWriter{w: x.w}).send(eventFailure, "", p) // fails only when the client has gone
		return
	case p.status == http.StatusTooManyRequests, p.status == http.StatusServiceUnavailable:
		info, _ := apierr.From(err)
		x.w.Header().Set("Retry-After", strconv.Itoa(max(1, int((info.RetryAfter()+time.Second-1)/time.Second))))
	case p.status == http.StatusForbidden:
		p.Message = aclrule.Narrow(p.Message, x.topic)
	case p.status == http.StatusUnauthorized:
		x.w.Header().Set("WWW-Authenticate", `Bearer realm="logd"`)
	}
	x.w.Header().Set(rpcserver.ReasonTrailer, p.Reason)
	_ = x.respond(p.status, p) // never fails
}
