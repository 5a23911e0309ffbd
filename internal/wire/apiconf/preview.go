package apiconf

import logv1 "github.com/logd-io/logd/pkg/api/log/v1"

// PreviewRequest returns the request that checks the change in req without making it.
func PreviewRequest(req *logv1.SetTopicRequest) *logv1.SetTopicRequest {
	return &logv1.SetTopicRequest{Topic: req.GetTopic(), Preview: copyByName(&logv1.TopicChange{}, req)}
}

// Previewed is the inverse of PreviewRequest. req must have a preview.
func Previewed(req *logv1.SetTopicRequest) *logv1.SetTopicRequest {
	return copyByName(&logv1.SetTopicRequest{Topic: req.GetTopic()}, req.GetPreview())
}
