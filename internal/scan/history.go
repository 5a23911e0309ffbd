package scan

import (
	"context"

	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// SetKeyRange sets the offsets of a key's history in req. It calls src only for a bound that depends on the topic, and then
// also sets the topic's id. Unlike Open, it accepts offsets outside the topic. until may be nil.
func SetKeyRange(ctx context.Context, src Source, req *logv1.ReadKeyRangeRequest, from syntax.Start, until *syntax.Start) error {
	isRelative := func(at *syntax.Start) bool { return at != nil && (at.FromEnd || !at.Time.IsZero()) }
	req.Offset = from.Offset
	if until != nil {
		req.Until = new(until.Offset)
	}
	if !isRelative(&from) && !isRelative(until) {
		return nil
	}
	q := Query{TopicID: req.GetTopicId(), Until: until}
	if isRelative(&from) {
		q.From = from
	}
	s, err := Open(ctx, src, q)
	if err != nil {
		return err
	}
	req.TopicId = s.rest.TopicID
	req.Offset = max(from.Offset, s.rest.First)
	if isRelative(until) {
		req.Until = new(s.rest.Next)
	}
	return nil
}

// AsPlainRead returns req as a request of Keys.Read, which older servers have too, or nil if it needs Keys.ReadRange.
func AsPlainRead(req *logv1.ReadKeyRangeRequest) *logv1.ReadKeyRequest {
	if req.Until != nil || req.GetNewestFirst() {
		return nil
	}
	return &logv1.ReadKeyRequest{
		Topic: req.GetTopic(), Key: req.GetKey(), Linearizable: req.GetLinearizable(), TopicId: req.GetTopicId(),
		Offset: req.GetOffset(), Limit: req.GetLimit(), WithDeleted: req.GetWithDeleted(), WithTimes: req.GetWithTimes(),
	}
}

// ContinueKeyRange makes req the request for the page that follows page.
func ContinueKeyRange(req *logv1.ReadKeyRangeRequest, page *logv1.ReadKeyResponse) {
	// The next page must not come from a new topic of the same name.
	req.TopicId = page.GetTopicId()
	if req.GetNewestFirst() {
		req.Until = new(page.GetNext())
	} else {
		req.Offset = page.GetNext()
	}
}
