package consume

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/route"
	"github.com/logd-io/logd/pkg/record"
)

// How long a node may wait for records before it says BEHIND. A read that may ask for the
// next offset waits less, since only the leader can say that there is no such record yet.
const (
	waitForPosition = 50 * time.Millisecond
	waitAtNext      = 5 * time.Millisecond
)

// Consume answers a client's read of one record. It sets *by to the id of the node that was
// asked last.
func (svc *Service) Consume(ctx context.Context, req *logv1.ConsumeRequest, by *string) (any, error) {
	ctx, cancel := svc.bounded(ctx)
	defer cancel()
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	if err := relay.PastRate(svc.relay.Rates.MayRead(principal)); err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	linear := req.GetLinearizable()
	s, position, named, err := svc.readPosition(ctx, principal, linear)
	if err != nil {
		return nil, err
	}
	offset := record.Offset(req.GetOffset())
	wait := waitForPosition
	if offset >= position.Offset() && !linear {
		wait = waitAtNext
	}
	fetch := &nodev1.FetchRequest{
		Offset: uint64(offset), MinPosition: uint64(position), MaxBytes: 1, WaitMs: uint32(wait.Milliseconds()), Linearizable: linear,
	}
	if linear {
		svc.metrics.linearReads.Inc()
	}
	r := svc.reader(routingKey(ctx))
	r.linear, r.by = linear, by
	var visible record.Position // of the node that answered
	var reply *relay.Encoded
	err = r.each(relay.ForPrincipal(ctx, principal), func(ctx context.Context, up route.Upstream, _ bool) error {
		var m relay.Received
		if err := up.Conn().Invoke(ctx, nodev1.Node_Fetch_FullMethodName, fetch, &m, relay.NodeCodec()); err != nil {
			return err
		}
		defer m.Free()
		rec, _, err := record.At(m.Bytes(), offset)
		if err != nil {
			svc.relay.Logger.Error("a node answered a fetch wrongly", "node", up.ID(), "offset", offset, "err", err)
			return err
		}
		visible = record.Visible(m.Bytes())
		b := record.AppendConsumeResponse(make([]byte, 0, record.ConsumeResponseSize(len(rec), offset)), rec, offset)
		reply = &relay.Encoded{Data: mem.BufferSlice{mem.SliceBuffer(b)}}
		return nil
	})
	if err != nil {
		if info, _ := apierr.From(err); info.Reason == apierr.ReasonOutOfRange {
			if next, ok := info.Uint(apierr.KeyNext); ok {
				visible := record.Offset(next).Position()
				s.Confirm(visible, named, min(position, visible))
				if linear {
					s.Learn(visible)
				}
				svc.sessions.SetHeader(ctx, s, min(position, visible))
			}
		}
		return nil, s.Explain(err)
	}
	if linear {
		s.Learn(visible)
	}
	s.Confirm((offset + 1).Position(), named, position)
	svc.sessions.SetHeader(ctx, s, position)
	svc.relay.Rates.HasRead(principal, reply.Data.Len())
	return reply, nil
}

// Read reads one record for the proxy itself, as principal, in the way of a client's Consume.
// It belongs to no session: it does not wait for what clients have seen, and what it sees
// does not bind them.
func (svc *Service) Read(ctx context.Context, principal string, offset record.Offset) (*logv1.Record, error) {
	ctx, cancel := svc.bounded(ctx)
	defer cancel()
	fetch := &nodev1.FetchRequest{Offset: uint64(offset), MaxBytes: 1, WaitMs: uint32(waitAtNext.Milliseconds())}
	rec := new(logv1.Record)
	err := svc.reader("").each(relay.ForPrincipal(ctx, principal), func(ctx context.Context, up route.Upstream, _ bool) error {
		var m relay.Received
		if err := up.Conn().Invoke(ctx, nodev1.Node_Fetch_FullMethodName, fetch, &m, relay.NodeCodec()); err != nil {
			return err
		}
		defer m.Free()
		b, _, err := record.At(m.Bytes(), offset)
		if err != nil {
			return err
		}
		if err := proto.Unmarshal(b, rec); err != nil {
			return fmt.Errorf("record %d: %w", offset, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	rec.Offset = uint64(offset)
	return rec, nil
}

// bounded returns ctx with the time that a unary read may take: a little less than the client
// has, and never more than the hold timeout.
func (svc *Service) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	left := svc.relay.HoldTimeout
	if dl, ok := ctx.Deadline(); ok {
		left = min(left, relay.Shorten(time.Until(dl)))
	}
	return context.WithTimeout(ctx, left)
}
