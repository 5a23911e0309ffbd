package httpdoor

import (
	"context"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/inproc"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// backend calls the proxy's services for one request, one call at a time.
type backend struct {
	api    *Door
	params *params // a mistake in them prevents every unary call
	memory *exchangeMemory

	steps    int      // how often step was called
	position []string // the logd-position of the last call that reported one
	discard  func()   // of the last unary call that succeeded; may be nil
}

// call makes a unary call, and decodes its response into resp.
func (b *backend) call(ctx context.Context, method string, req, resp proto.Message) error {
	// An invalid parameter has left a zero or a default in req, so the call would do what nobody asked for.
	if b.params.err != nil {
		return b.params.err
	}
	message, err := proto.Marshal(req)
	if err != nil {
		return apierr.Invalid{Why: err.Error()}
	}
	if err := b.api.checkSize(message); err != nil {
		return err
	}
	b.memory.holdResponse(nil)
	reply, err := b.api.cfg.Services.Unary(ctx, method, message)
	// A refusal can have a position too. A read after CONFLICT needs it to see the cause (X25).
	if position := reply.Header[record.MetadataPosition]; position != nil {
		b.position = position
	}
	if err != nil {
		return withCancelReason(ctx, err)
	}
	b.discard = reply.Discard
	err = b.memory.decodeResponse(ctx, reply.Message, resp)
	if err != nil {
		b.discardResponse()
	}
	return err
}

// discardResponse says that the client gets nothing of the last call's response. That releases the jobs of a receive.
func (b *backend) discardResponse() {
	if b.discard != nil {
		b.discard()
	}
}

// step runs one of the many calls of a long append or list. If a limit refuses a call after the first, it waits and
// retries, as a stream does. Otherwise a request larger than a rate limit's burst could never succeed.
func (b *backend) step(ctx context.Context, call func() error) error {
	b.steps++
	// Nothing has happened yet, so the client can take a refusal and retry by itself.
	if b.steps == 1 {
		return call()
	}
	ctx, cancel := b.api.interruptible(ctx)
	defer cancel(nil)
	deadline := time.Now().Add(b.api.timeout)
	for b.api.draining.Err() == nil {
		err := call()
		info, _ := apierr.From(err)
		// OVERLOADED says that the call had no effect. A retry after an unknown outcome could append twice.
		if info.Reason != apierr.ReasonOverloaded || info.RetryAfter() > time.Until(deadline) {
			return err
		}
		if err := wait.Sleep(ctx, max(info.RetryAfter(), time.Millisecond)); err != nil {
			return err
		}
	}
	return relay.ErrStopping
}

// stream makes a call that responds with a stream.
func (b *backend) stream(ctx context.Context, method string, req []byte, sink inproc.Sink) (metadata.MD, error) {
	b.memory.holdResponse(nil)
	trailer, err := b.api.cfg.Services.Stream(ctx, method, inproc.Single(req), sink)
	// A page of all partitions makes no other call, so only its stream knows what the client has seen.
	if position := trailer[record.MetadataPosition]; position != nil {
		b.position = position
	}
	return trailer, withCancelReason(ctx, err)
}

// withCancelReason returns a call's error unchanged, unless the HTTP API has cancelled the call. It then returns the
// cause.
func withCancelReason(ctx context.Context, err error) error {
	// Only Canceled is replaced. OUTCOME_UNKNOWN must not turn into a refusal (X21).
	if st, ok := status.FromError(context.Cause(ctx)); ok && st != nil && status.Code(err) == codes.Canceled {
		return st.Err()
	}
	return err
}

// servedCluster returns the cluster's uuid up to the first hyphen, or "" until the proxy knows it.
func (b *backend) servedCluster() string {
	tag, _, _ := strings.Cut(b.api.cfg.Cluster(), "-")
	return tag
}
