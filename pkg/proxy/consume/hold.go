package consume

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/leader"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/record"
)

// hold is a tail's right to deliver the records of a named cursor. The leader grants it, and a goroutine requests it
// again from each new leader.
type hold struct {
	relay *relay.Relay
	name  record.Consumer
	asked *logv1.TopicConsumeRequest // the client's request

	start        *nodev1.HoldCursorResponse // the first answer; set before the first grant
	granted      atomic.Pointer[grant]      // the newest
	grantChanged chan struct{}              // capacity 1: granted has changed
}

// grant is an open HoldCursor stream that a leader has answered.
type grant struct {
	node      string
	callCtx   context.Context //nolint:containedctx // ends with the call
	hasChecks bool            // tokens carry record checks
}

// keep blocks until ctx ends or a leader refuses the hold, and returns the error for the client.
func (h *hold) keep(ctx context.Context, principal string) error {
	call := leader.Call{Relay: h.relay, ServedBy: new(string), NoHoldTimeout: true}
	return call.Repeat(ctx, principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		err := h.keepAt(ctx, *call.ServedBy, conn)
		busy := h.start != nil && apierr.ReasonOf(err) == apierr.ReasonOverloaded
		if busy || !isAnswer(err) && status.Code(err) != codes.Unavailable { // a node may close its streams at will
			return leader.ErrAgain
		}
		return err
	})
}

// keepAt asks one leader for the hold, blocks while that leader's stream is open, and returns the error that ends it.
func (h *hold) keepAt(ctx context.Context, node string, conn grpc.ClientConnInterface) error {
	req := &nodev1.HoldCursorRequest{
		Topic: h.name.Topic, Cursor: h.name.Name, Done: h.asked.GetDone(),
		Exclusive: h.asked.GetExclusive(), TakeOver: h.asked.GetTakeOver(), TakeOverAfterMs: h.asked.GetTakeOverAfterMs(),
	}
	if h.start != nil {
		at := h.mark(record.Offset(h.start.GetOffset())) // only the mark's epoch matters: the tail tracks its own offset
		req.Done = at.Token()
		req.TakeOver = false
	}
	stream, err := nodev1.NewNodeClient(conn).HoldCursor(ctx, req)
	if err != nil {
		return err
	}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		if h.start == nil {
			h.start = resp
		}
		h.granted.Store(&grant{node, ctx, resp.GetRecordChecks()})
		wait.Wake(h.grantChanged)
	}
}

// mark returns the mark that commits the records below the given offset, without a record check.
func (h *hold) mark(next record.Offset) record.Mark {
	return record.Mark{Consumer: h.name, Epoch: h.start.GetEpoch(), Offset: next}
}

// await blocks until the tail may deliver. An exclusive tail needs an open grant of the node that the
// routing table has as leader. For any other tail the first grant is enough.
func (h *hold) await(ctx context.Context) error {
	for ctx.Err() == nil {
		g := h.granted.Load()
		table := h.relay.Tables.Load()
		if g != nil && (!h.asked.GetExclusive() || g.callCtx.Err() == nil && table.Leader != nil && table.Leader.ID() == g.node) {
			return nil
		}
		select {
		case <-h.grantChanged:
		case <-table.Superseded():
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
