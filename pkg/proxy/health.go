package proxy

import (
	"context"
	"fmt"

	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// newHealth returns a health service that reports NOT_SERVING. The library's own begins with SERVING, and a
// client can ask before reportHealth has run.
func newHealth() *health.Server {
	h := health.NewServer()
	setHealth(h, healthv1.HealthCheckResponse_NOT_SERVING)
	return h
}

// setHealth sets the status of all service names, including "leader" as on a node that leads. It has no
// effect once the proxy drains.
func setHealth(h *health.Server, s healthv1.HealthCheckResponse_ServingStatus) {
	for _, name := range []string{"", logv1.Log_ServiceDesc.ServiceName, logv1.Topics_ServiceDesc.ServiceName, logv1.Jobs_ServiceDesc.ServiceName,
		logv1.Keys_ServiceDesc.ServiceName, logv1.Groups_ServiceDesc.ServiceName, logv1.Transactions_ServiceDesc.ServiceName, record.HealthLeader} {
		h.SetServingStatus(name, s)
	}
}

// reportHealth updates the health service whenever the proxy's readiness may have changed.
func (p *Proxy) reportHealth(ctx context.Context) error {
	p.follow(ctx, func(t *route.Table) {
		s := healthv1.HealthCheckResponse_NOT_SERVING
		if p.notReadyReason(t) == "" {
			s = healthv1.HealthCheckResponse_SERVING
		}
		setHealth(p.health, s)
	})
	return nil
}

// restartReason returns why only a restart can make the proxy serve again, or "". With cluster_id, a restart would
// change nothing.
func (p *Proxy) restartReason() string {
	st := p.control.Status()
	if st.ReplacedBy == "" || p.cfg.ClusterID != "" {
		return ""
	}
	return fmt.Sprintf("the nodes now form cluster %s, and this proxy serves %s; restart it to serve the new cluster", st.ReplacedBy, st.ClusterID)
}
