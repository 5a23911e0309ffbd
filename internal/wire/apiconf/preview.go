package apiconf

import logv1 "github.com/logd-io/logd/pkg/api/log/v1"

// PreviewRequest returns the request that checks the change in req without making it.
func PreviewRequest(req *logv1.SetTopicRequest) *logv1.SetTopicRequest {
	return &logv1.SetTopicRequest{Topic: req.GetTopic(), Preview: &logv1.TopicChange{
		RetainSeconds: req.RetainSeconds, RetainBytes: req.RetainBytes, KeepUnfinished: req.KeepUnfinished,
		Keys: req.Keys, TombstoneSeconds: req.TombstoneSeconds, AppendOnly: req.AppendOnly,
		Partitions: req.Partitions, CompactionLagSeconds: req.CompactionLagSeconds, Compression: req.Compression,
	}}
}

// Previewed is the inverse of PreviewRequest. req must have a preview.
func Previewed(req *logv1.SetTopicRequest) *logv1.SetTopicRequest {
	c := req.GetPreview()
	return &logv1.SetTopicRequest{
		Topic: req.GetTopic(), RetainSeconds: c.RetainSeconds, RetainBytes: c.RetainBytes, KeepUnfinished: c.KeepUnfinished,
		Keys: c.Keys, TombstoneSeconds: c.TombstoneSeconds, AppendOnly: c.AppendOnly,
		Partitions: c.Partitions, CompactionLagSeconds: c.CompactionLagSeconds, Compression: c.Compression,
	}
}
