package proxy

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/proxy/routing/route"
)

// UpstreamSeries counts one call for each of n nodes, with one node in the table at a time. It returns the
// number of series after each call.
func UpstreamSeries(n int) (counts []int) {
	calls := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "x_total"}, []string{"method", "code", "upstream"})
	var s callSeries
	s.init(calls, prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "x_seconds"}, []string{"method", "code", "upstream"}),
		prometheus.NewCounterVec(prometheus.CounterOpts{Name: "x_past_total"}, []string{"method", "upstream"}), new(route.Holder))
	for i := range n {
		s.of("Produce", true, codes.OK, fmt.Sprintf("n%d.00000001", i)).total.Inc()
		ch := make(chan prometheus.Metric, n+1)
		calls.Collect(ch)
		counts = append(counts, len(ch))
	}
	return counts
}

// SetDrainLeaderTimeout sets how long a drain waits for a leader. It is called before Run.
func (p *Proxy) SetDrainLeaderTimeout(d time.Duration) { p.leaderTimeout = d }

// Health returns the health service, which a test can ask before Run.
func (p *Proxy) Health() healthv1.HealthServer { return p.health }
