package consume

import (
	"context"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// GetOffsets handles Log.GetOffsets. It sets *servedBy to the id of the node that was asked last.
func (svc *Service) GetOffsets(ctx context.Context, req *logv1.GetOffsetsRequest, servedBy *string) (any, error) {
	got, err := awaitBucket(ctx, func() (*logv1.TopicOffsetsResponse, error) {
		return svc.getOffsets(ctx, svc.listenerTopic(), req.Time, req.GetLast(), servedBy)
	})
	if err != nil {
		return nil, err
	}
	return apiconf.LogOffsets(got), nil
}

// TopicOffsets handles Topics.GetOffsets, and sets *servedBy as GetOffsets does.
func (svc *Service) TopicOffsets(ctx context.Context, req *logv1.TopicOffsetsRequest, servedBy *string) (any, error) {
	t, err := requestedTopic(req.GetTopic(), 0)
	if err != nil {
		return nil, err
	}
	return awaitBucket(ctx, func() (*logv1.TopicOffsetsResponse, error) {
		return svc.getOffsets(ctx, t, req.Time, req.GetLast(), servedBy)
	})
}

// getOffsets returns the offsets of t for a client. unixNano and last are as in the request.
func (svc *Service) getOffsets(ctx context.Context, t topic, unixNano *int64, last uint64, servedBy *string) (*logv1.TopicOffsetsResponse, error) {
	ctx, cancel := svc.relay.Bounded(ctx)
	defer cancel()
	principal, err := svc.relay.Principal(ctx)
	if err != nil {
		return nil, err
	}
	s, position, named, err := svc.readPosition(ctx, t, principal, false)
	if err != nil {
		return nil, err
	}
	r := svc.reader(t, routingKey(ctx))
	r.servedBy = servedBy
	got, next, err := r.offsets(relay.ForPrincipal(ctx, principal), position, unixNano, last)
	switch {
	case err == nil:
		s.Confirm(next, named, position)
	case t.isEmptyLog(err):
		got = new(logv1.TopicOffsetsResponse)
		if unixNano != nil {
			got.AtTime = new(uint64)
		}
	default:
		return nil, s.Explain(err)
	}
	svc.sessions.SetHeader(ctx, s, position)
	return got, nil
}

// Extent returns the offsets of the listener's topic from a node that has reached position. Like Read, it is for the
// proxy itself and belongs to no session.
func (svc *Service) Extent(ctx context.Context, principal string, position record.Position) (*logv1.TopicOffsetsResponse, error) {
	ctx, cancel := svc.relay.Bounded(ctx)
	defer cancel()
	t := svc.listenerTopic()
	got, _, err := svc.reader(t, "").offsets(relay.ForPrincipal(ctx, principal), position, nil, 0)
	if t.isEmptyLog(err) {
		return new(logv1.TopicOffsetsResponse), nil
	}
	return got, err
}

// offsets returns the offsets of r's topic, and the position of the node that reported them. It asks the leader. While
// there is none, it asks a follower that has reached position.
func (r *reader) offsets(ctx context.Context, position record.Position, unixNano *int64, last uint64) (*logv1.TopicOffsetsResponse, record.Position, error) {
	r.leaderOnly = r.table.Leader != nil
	req := &nodev1.OffsetsRequest{Topic: r.topic.String(), Time: unixNano, Last: last}
	var got nodev1.OffsetsResponse
	err := r.tryNodes(ctx, func(ctx context.Context, up route.Upstream, isLeader bool) error {
		r.leaderOnly = false // if this node fails, a follower may know enough
		if err := up.Conn().Invoke(ctx, nodev1.Node_TopicOffsets_FullMethodName, req, &got, grpc.StaticMethod()); err != nil {
			return err
		}
		// Offsets from below the session's position would show the client an older log (X28).
		if record.Position(got.GetVisible()) >= position {
			return nil
		}
		if isLeader {
			// The table's leader may be deposed or catching up. Only a confirmed one may say that the log is shorter.
			if next, err := r.leaderPosition(ctx, up, position); err == nil {
				return apierr.PositionUnknown{Visible: uint64(next)}
			}
		}
		return apierr.Behind{Visible: got.GetVisible()}
	})
	if err != nil {
		return nil, 0, err
	}
	resp := &logv1.TopicOffsetsResponse{
		Lowest: got.GetLowest(), Next: got.GetNext(), AtTime: got.AtTime, AtLast: got.AtLast, TopicId: got.GetTopicId(),
		Stable: got.Stable, RangeEnd: got.RangeEnd, StableCause: got.GetStableCause(), Gaps: apiconf.GapRanges(record.GapsOf(got.GetGaps())),
	}
	return resp, record.Position(got.GetVisible()), nil
}
