package consume

import (
	"cmp"
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// ownership is a tail's right to deliver the records of a named cursor. The leader grants it, and a goroutine requests it
// again from each new leader.
type ownership struct {
	relay *relay.Relay
	name  record.Consumer
	asked *logv1.TopicConsumeRequest // the client's request
	// readsAll is set if the stream goes on in all partitions. bookmark is then where the nodes begin with them.
	readsAll bool
	bookmark string

	start        *nodev1.HoldCursorResponse // the first response; set before the first grant
	granted      atomic.Pointer[grant]      // the newest
	grantChanged chan struct{}              // capacity 1: granted has changed
}

// grant is an open HoldCursor stream to which a leader has responded.
type grant struct {
	node    string
	callCtx context.Context //nolint:containedctx // ends with the call
}

// keep blocks until ctx ends or a leader refuses the ownership, and returns the error for the client.
func (own *ownership) keep(ctx context.Context, principal string) error {
	call := leader.Call{Relay: own.relay, ServedBy: new(string), NoHoldTimeout: true}
	return call.Repeat(ctx, principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		err := own.keepAt(ctx, *call.ServedBy, conn)
		busy := own.start != nil && apierr.ReasonOf(err) == apierr.ReasonOverloaded
		if busy || !isResponse(err) && status.Code(err) != codes.Unavailable { // a node may close its streams at will
			return leader.ErrAgain
		}
		return err
	})
}

// keepAt asks one leader for the ownership, blocks while that leader's stream is open, and returns the error that ends it.
func (own *ownership) keepAt(ctx context.Context, node string, conn grpc.ClientConnInterface) error {
	req := &nodev1.HoldCursorRequest{
		Topic: own.asked.GetTopic(), Cursor: own.name.Name, Done: own.asked.GetDone(),
		Exclusive: own.isExclusive(), TakeOver: own.asked.GetTakeOver(), TakeOverAfterMs: own.asked.GetTakeOverAfterMs(), AllPartitions: own.readsAll,
	}
	if own.start != nil {
		at := own.mark(record.Offset(own.start.GetOffset())) // only the mark's epoch matters: the tail tracks its own offset
		req.Done = cmp.Or(own.start.GetBookmark(), at.Token())
		// Taking over again at each new leader would take the cursor back from a later owner.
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
		// The tail reads start without a lock once it sees a grant, so start is set first and only once.
		if own.start == nil {
			own.start = resp
		}
		own.granted.Store(&grant{node, ctx})
		wait.Wake(own.grantChanged)
	}
}

func (own *ownership) isExclusive() bool { return own.readsAll || own.asked.GetExclusive() }

// mark returns the mark that commits the records below the given offset, without a record check.
func (own *ownership) mark(next record.Offset) record.Mark {
	return record.Mark{Consumer: own.name, Epoch: own.start.GetEpoch(), Offset: next}
}

// await blocks until the tail may deliver. An exclusive tail needs an open grant of the node that the
// routing table has as leader. For any other tail the first grant is enough.
func (own *ownership) await(ctx context.Context) error {
	for ctx.Err() == nil {
		g := own.granted.Load()
		table := own.relay.Tables.Load()
		if g != nil && !own.isExclusive() {
			return nil
		}
		if g != nil {
			// Without the current leader's grant, a standby may own the cursor by now, and both would deliver.
			isCurrent := g.callCtx.Err() == nil && table.Leader != nil && table.Leader.ID() == g.node
			if isCurrent {
				return nil
			}
		}
		select {
		case <-own.grantChanged:
		case <-table.Superseded():
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}
