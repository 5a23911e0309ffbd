package httpdoor

import (
	"context"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/rpc/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

type topicPreviewJSON struct {
	Retain        uint64 `json:"retain_seconds"`
	Records       uint64 `json:"records"`
	ScheduledJobs uint64 `json:"scheduled_jobs"`
	AtMost        bool   `json:"at_most"`
	ClusterSize   uint64 `json:"cluster_bytes"`
}

func (h topicHandler) preview(ctx context.Context, x *exchange) error {
	var resp logv1.Topic
	if err := x.backend.call(ctx, logv1.Topics_SetTopic_FullMethodName, apiconf.PreviewRequest(h.settings(x)), &resp); err != nil {
		return err
	}
	p := resp.GetPreview()
	if p == nil { // a leader of 60640dff; zeros would say that the change deletes nothing
		return status.Error(codes.Unimplemented, "the leader runs a version of logd that cannot preview a change; upgrade all nodes first")
	}
	return x.respond(http.StatusOK, topicPreviewJSON{p.GetRetainSeconds(), p.GetRecords(), p.GetScheduledJobs(), p.GetAtMost(), p.GetClusterBytes()})
}
