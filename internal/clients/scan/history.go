package scan

import (
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// SetKeyRange sets the offsets of a key's history in req. It calls src only for a bound that depends on the topic, and then
// also sets the topic's id. Unlike Open, it accepts offsets outside the topic. until may be nil.
//
// In a topic with several partitions such a bound has no offset, so req gets a point.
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
	if req.GetLinearizable() {
		src = currentSource{src, req.GetTopicId()}
	}
	s, err := Open(ctx, src, q)
	if _, isPartitioned := AsPartitioned(err); isPartitioned {
		if isRelative(&from) {
			req.FromPoint = point(from)
		}
		if isRelative(until) {
			req.Until = nil
			req.UntilPoint = point(*until)
		}
		return nil
	}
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

// catchUpTime limits the wait for a follower that lags.
const catchUpTime = 5 * time.Second

// currentSource is a Source whose offsets cover every write that was acknowledged before the call.
type currentSource struct {
	Source
	topicID uint64 // as in Query
}

func (s currentSource) Offsets(ctx context.Context, at *syntax.Start) (*logv1.TopicOffsetsResponse, error) {
	got, err := s.Source.Offsets(ctx, at)
	if err != nil {
		return nil, err
	}
	if s.topicID != 0 && s.topicID != got.GetTopicId() {
		return got, nil // Open asks the leader
	}
	leader, err := askLeader(ctx, s.Source, got.GetTopicId())
	if err != nil {
		return nil, err
	}
	backoff := wait.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}
	deadline := time.Now().Add(catchUpTime)
	// A node cannot place a time among the records that it lacks.
	for got.AtTime != nil && got.GetAtTime() == got.GetNext() && got.GetNext() < leader.Next {
		if time.Now().After(deadline) {
			return nil, apierr.NotRead{Why: fmt.Sprintf("the node that looks up the time has not caught up within %v; retry, or give an offset", catchUpTime)}
		}
		if err := wait.Sleep(ctx, backoff.Next()); err != nil {
			return nil, err
		}
		got, err = s.Source.Offsets(ctx, at)
		if err != nil {
			return nil, err
		}
	}
	got.Next = max(got.GetNext(), leader.Next)
	// The transaction may have ended since. If not, the leader says so when it reads the key.
	got.Stable = nil
	got.RangeEnd = nil
	return got, nil
}

// ContinueKeyRange makes req the request for the page that follows page.
func ContinueKeyRange(req *logv1.ReadKeyRangeRequest, page *logv1.ReadKeyResponse) {
	// The next page must not come from a new topic of the same name.
	req.TopicId = page.GetTopicId()
	switch {
	case page.GetBookmark() != "":
		req.Bookmark = page.GetBookmark()
	case req.GetNewestFirst():
		req.Until = new(page.GetNext())
	default:
		req.Offset = page.GetNext()
	}
}
