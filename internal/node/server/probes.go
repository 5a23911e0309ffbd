package server

import (
	"context"

	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// probedHealth is the health service, with this node's position in the trailer of a proxy's checks. A proxy checks all
// followers at the same moment, and so sees which of them gets records late.
type probedHealth struct {
	*health.Server
	progress *progress.Tracker
}

// Check implements healthv1.HealthServer.
func (h probedHealth) Check(ctx context.Context, req *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	if call.CallerOf(ctx).Identity.Role == tlsconf.RoleProxy {
		h.progress.SetTrailer(ctx, h.progress.NextPosition())
	}
	return h.Server.Check(ctx, req)
}
