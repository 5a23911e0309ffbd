package offsets

import logv1 "github.com/logd-io/logd/pkg/api/log/v1"

// SelectsRecords reports whether a request asks for more than a purge or a compaction.
func SelectsRecords(req *logv1.EraseRequest) bool {
	return len(req.GetRanges()) > 0 || len(req.GetKeys()) > 0 || req.GetAll()
}
