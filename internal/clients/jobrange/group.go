package jobrange

import (
	"github.com/logd-io/logd/internal/base/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// GroupReset returns the request that moves a Kafka group to a point. The leader finds the offsets.
func GroupReset(group, topic string, to syntax.Start, isDryRun bool) *logv1.ResetGroupRequest {
	req := &logv1.ResetGroupRequest{Group: group, Topic: topic, DryRun: isDryRun}
	switch {
	case to.FromEnd:
		req.To = &logv1.ResetGroupRequest_BeforeEnd{BeforeEnd: to.Last}
	case !to.Time.IsZero():
		req.To = &logv1.ResetGroupRequest_TimeMs{TimeMs: to.Time.UnixMilli()}
	default:
		req.To = &logv1.ResetGroupRequest_Offset{Offset: to.Offset}
	}
	return req
}

// LagAfter returns the lag of a group in one partition after a reset.
func LagAfter(p *logv1.ResetPartition) uint64 {
	return p.GetNext() - p.GetCommitted() - p.GetHeld() - p.GetHoles()
}
