package relay

import (
	"context"
	"errors"
	"strconv"
	"time"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Refusal converts a node's definite refusal to the error for the proxy's client.
func Refusal(err error) error {
	info, _ := apierr.From(err)
	return info.Err()
}

// DecodeRefusal returns the status in raw, a marshalled google.rpc.Status. It returns false if raw is malformed or has
// the code OK.
func DecodeRefusal(raw []byte) (*status.Status, bool) {
	var st spb.Status
	if err := proto.Unmarshal(raw, &st); err != nil || st.GetCode() == 0 {
		return nil, false
	}
	return status.FromProto(&st), true
}

// ReportNotLeader tells r.Hints which leader a node has named, and returns the decoded response. It takes the node's id
// and its response, whose reason must be NOT_LEADER.
func (r *Relay) ReportNotLeader(from string, info apierr.Info) apierr.NotLeader {
	var nl apierr.NotLeader
	if errors.As(info.Err(), &nl) {
		r.Hints.NotLeader(from, nl.Leader, nl.Address, nl.Term)
	}
	return nl
}

// AdmitRead returns the principal of a unary read. It returns an error if the client has no identity or has exceeded
// its read rate.
func (r *Relay) AdmitRead(ctx context.Context) (principal string, err error) {
	principal, err = r.Principal(ctx)
	if err != nil {
		return "", err
	}
	if err := RateLimitError(r.Rates.CheckRead(principal)); err != nil {
		return "", WithPushback(ctx, err)
	}
	return principal, nil
}

// RateLimitError converts a throttle's err to the error for the client. Nil stays nil.
func RateLimitError(err error) error {
	if err == nil { // return before e is declared, since e is allocated on the heap
		return nil
	}
	var e *throttle.Error
	if errors.As(err, &e) {
		return apierr.Overloaded{RetryAfter: e.After, Why: e.Error(), Limit: e.Limit}
	}
	return err
}

// AwaitRate returns whether err is a node's refusal for a rate. If so, it first waits as long as the node asks, or until
// ctx ends.
func AwaitRate(ctx context.Context, err error) bool {
	if apierr.ReasonOf(err) != apierr.ReasonOverloaded {
		return false
	}
	info, _ := apierr.From(err)
	refusal, _ := errors.AsType[apierr.Overloaded](info.Err())
	if refusal.Limit == "" {
		return false
	}
	wait.SleepUnless(max(refusal.RetryAfter, time.Millisecond), ctx.Done())
	return true
}

// Pushback returns the trailer that tells gRPC clients when to retry after err, or nil if err is not OVERLOADED.
func Pushback(err error) metadata.MD {
	if apierr.ReasonOf(err) != apierr.ReasonOverloaded {
		return nil
	}
	info, _ := apierr.From(err)
	return metadata.Pairs(record.MetadataPushback, strconv.FormatInt(max(info.RetryAfter().Milliseconds(), 1), 10))
}

// WithPushback sets the Pushback trailer for err on the unary call that ctx belongs to, and returns err.
func WithPushback(ctx context.Context, err error) error {
	if md := Pushback(err); md != nil {
		_ = grpc.SetTrailer(ctx, md) // fails only when the client has gone
	}
	return err
}

// LessMargin returns the time that a client has left, less a margin in which the response reaches it.
func LessMargin(left time.Duration) time.Duration {
	return left - min(left/10, 250*time.Millisecond)
}

// Bounded returns ctx with the timeout for a unary call: a little less than the time until the client's deadline, and
// never more than the hold timeout.
func (r *Relay) Bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	left := r.HoldTimeout
	if dl, ok := ctx.Deadline(); ok {
		left = min(left, LessMargin(time.Until(dl)))
	}
	return context.WithTimeout(ctx, left)
}
