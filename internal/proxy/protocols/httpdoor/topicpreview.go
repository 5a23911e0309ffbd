package httpdoor

import (
	"context"
	"net/http"

	"github.com/logd-io/logd/internal/wire/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

type topicPreviewJSON struct {
	Retain        uint64 `json:"retain_seconds"`
	Records       uint64 `json:"records"`
	ScheduledJobs uint64 `json:"scheduled_jobs"`
	AtMost        bool   `json:"at_most"`
	ClusterSize   uint64 `json:"cluster_bytes"`
	RetainSize    uint64 `json:"retain_bytes,omitempty"`
	ExcessRecords uint64 `json:"excess_records,omitempty"`
	ExcessBytes   uint64 `json:"excess_bytes,omitempty"`
	PinnedJobs    uint64 `json:"pinned_jobs,omitempty"`
}

func (h topicHandler) preview(ctx context.Context, x *exchange) error {
	change := h.settings(x)
	var resp logv1.Topic
	if err := x.backend.call(ctx, logv1.Topics_SetTopic_FullMethodName, apiconf.PreviewRequest(change), &resp); err != nil {
		return err
	}
	p := resp.GetPreview()
	out := topicPreviewJSON{
		Retain: p.GetRetainSeconds(), Records: p.GetRecords(), ScheduledJobs: p.GetScheduledJobs(), AtMost: p.GetAtMost(), ClusterSize: p.GetClusterBytes(),
		RetainSize: p.GetRetainBytes(), ExcessRecords: p.GetExcessRecords(), ExcessBytes: p.GetExcessBytes(),
	}
	if change.KeepUnfinished != nil && !change.GetKeepUnfinished() {
		out.PinnedJobs = resp.GetPinnedJobs() // they lie below the floor, where the leader's counts end
	}
	return x.respond(http.StatusOK, out)
}
