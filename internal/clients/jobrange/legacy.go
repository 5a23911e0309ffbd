package jobrange

import (
	"context"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// legacyOffsets stands in for Jobs.GetOffsets with an older proxy or leader. It cannot search the pinned jobs, so it takes all of
// them as newer than a time that no readable record precedes.
func legacyOffsets(ctx context.Context, call Call, req *logv1.TopicOffsetsRequest) (*logv1.TopicOffsetsResponse, error) {
	found := new(logv1.TopicOffsetsResponse)
	if req.Time != nil {
		if err := call(ctx, logv1.Topics_GetOffsets_FullMethodName, req, found); err != nil {
			return nil, err
		}
	}
	// The list comes second, so that its lowest offset is at least the one at which the search has stopped.
	var page logv1.ListTopicsResponse
	if err := call(ctx, logv1.Topics_ListTopics_FullMethodName, &logv1.ListTopicsRequest{Prefix: req.GetTopic(), Limit: 1}, &page); err != nil {
		return nil, err
	}
	if len(page.GetTopics()) == 0 || page.GetTopics()[0].GetName() != req.GetTopic() {
		return nil, apierr.TopicNotFound{Topic: req.GetTopic(), Why: "it does not exist, or you have no permission on it"}
	}
	t := page.GetTopics()[0]
	if req.Time != nil && found.GetTopicId() != t.GetId() {
		return nil, apierr.TopicNotFound{Topic: req.GetTopic(), Why: "it was deleted during the search"}
	}
	o := &logv1.TopicOffsetsResponse{TopicId: t.GetId(), Lowest: t.GetLowest(), Next: t.GetNext(), AtTime: found.AtTime}
	if t.GetKeepUnfinished() {
		o.Lowest = 0
		if found.GetAtTime() <= t.GetLowest() {
			o.AtTime = new(uint64(0))
		}
	}
	return o, nil
}
