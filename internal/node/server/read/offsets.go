package read

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// newLeaderTimeout limits how long a call waits for a new leader to apply its first entry.
const newLeaderTimeout = time.Second

// maxSilence is how long the bucket may be silent before an estimate replaces a lowest offset. Readers of recent records need only
// the other numbers.
const maxSilence = 4 * time.Second

// GetOffsets returns where the topic "default" begins and ends on this node.
func (s *Service) GetOffsets(ctx context.Context, req *logv1.GetOffsetsRequest) (*logv1.GetOffsetsResponse, error) {
	q := s.readDefault(call.CallerOf(ctx))
	o, err := s.offsets(ctx, &q, req.Time, req.GetLast())
	if err != nil {
		return nil, err
	}
	return apiconf.LogOffsets(o), nil
}

// GetTopicOffsets returns where a topic begins and ends on this node.
func (s *Service) GetTopicOffsets(ctx context.Context, req *logv1.TopicOffsetsRequest) (*logv1.TopicOffsetsResponse, error) {
	q, err := s.readTopic(call.CallerOf(ctx), req.GetTopic(), 0)
	if err != nil {
		return nil, err
	}
	return s.offsets(ctx, &q, req.Time, req.GetLast())
}

// TopicOffsets is Topics.GetOffsets for proxies.
func (s *Service) TopicOffsets(ctx context.Context, req *nodev1.OffsetsRequest) (*nodev1.OffsetsResponse, error) {
	if req.GetIsTooOld() {
		return nil, call.ErrProxyTooOld
	}
	q, err := s.readTopic(call.CallerOf(ctx), req.GetTopic(), 0)
	if err != nil {
		return nil, err
	}
	q.isProxy = true
	o, err := s.offsets(ctx, &q, req.Time, req.GetLast())
	if err != nil {
		return nil, err
	}
	return &nodev1.OffsetsResponse{
		Lowest: o.Lowest, Next: &o.Next, AtTime: o.AtTime, AtLast: o.AtLast, TopicId: o.TopicId, Visible: uint64(q.topic.Position),
		Stable: o.Stable, RangeEnd: o.RangeEnd, StableCause: o.StableCause, Gaps: apiconf.GapsOf(o.GetGaps()).Bounds(),
	}, nil
}

// offsets opens q and returns the range of offsets in its topic. If unixNano is not nil, it also returns the offset at
// that time. If last is not 0, it also returns where so many last records begin.
func (s *Service) offsets(ctx context.Context, q *readCall, unixNano *int64, last uint64) (*logv1.TopicOffsetsResponse, error) {
	if err := s.awaitOwnTerm(ctx); err != nil {
		return nil, err
	}
	if _, err := q.open(ctx, 0, progress.DefaultWait); err != nil {
		return nil, q.translateError(err)
	}
	await := func(read func() (record.Offset, error)) (record.Offset, error) {
		return pack.Await(ctx, q.bucketWait(), func() (record.Offset, error) { return awaitPack(ctx, q, read) })
	}
	lowest, err := await(func() (record.Offset, error) {
		lowest, err := s.Catalog.Records.Lowest(q.topic.NoWait())
		if e := pack.InBucket(err); e != nil && (e.Cause != nil || e.Silence >= maxSilence) {
			return s.Catalog.Records.EstimateLowest(q.topic)
		}
		return lowest, err
	})
	if err != nil {
		return nil, err
	}
	resp := &logv1.TopicOffsetsResponse{Lowest: uint64(lowest), Next: uint64(q.topic.Next), TopicId: q.topic.ID}
	resp.Gaps = apiconf.GapRanges(q.topic.Gaps().Within(lowest, q.topic.Next))
	if q.topic.HasOpenRecords() {
		end, err := await(func() (record.Offset, error) { return s.Catalog.Records.RangeEnd(q.topic.NoWait()) })
		if err != nil {
			return nil, err
		}
		resp.Stable = new(uint64(q.topic.ReadEnd()))
		resp.RangeEnd = (*uint64)(&end)
		resp.StableCause = call.ExplainOpen(s.Catalog, s.Replica, &catalog.OpenError{Topic: q.topic.Name, Offset: q.topic.ReadEnd()})
	}
	if last > 0 {
		countdown := catalog.Countdown{Offset: q.topic.Next, Left: last}
		at, err := await(func() (record.Offset, error) {
			read, err := s.Catalog.Records.CountDown(ctx, q.topic.NoWait(), &countdown)
			q.by.Rates.ChargeRead(q.by.Principal, read)
			return countdown.Offset, err
		})
		if err != nil {
			return nil, err
		}
		resp.AtLast = new(uint64(max(at, lowest)))
	}
	if unixNano != nil {
		at, err := await(func() (record.Offset, error) { return s.Catalog.Records.OffsetAt(q.topic.NoWait(), *unixNano) })
		if err != nil {
			return nil, err
		}
		resp.AtTime = (*uint64)(&at)
	}
	return resp, nil
}

// awaitOwnTerm waits, on a node that has just been elected, until it has applied an entry of its own term. Until
// then its log may end below the records that the previous leader acknowledged, and callers trust the end
// that a leader reports.
func (s *Service) awaitOwnTerm(ctx context.Context) error {
	var timeout <-chan time.Time
	for {
		changed := s.Replica.Changes()
		if v := s.Replica.View(); v.LeaderID != s.NodeID || v.IsLeader {
			return nil
		}
		if timeout == nil {
			timer := time.NewTimer(newLeaderTimeout)
			defer timer.Stop()
			timeout = timer.C
		}
		select {
		case <-changed:
		case <-timeout:
			// The caller retries after DRAINING. A response could report an end below acknowledged records.
			return apierr.Draining{}
		case <-s.Streams.Stopping():
			return apierr.Draining{}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
