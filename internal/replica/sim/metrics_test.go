package sim

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

const refusedPlansMetric = "logd_replica_retention_refused_total"

// nodeMetrics is a prometheus.Registerer that keeps the one counter that the oracle reads. The oracle runs after each entry,
// with the state machine locked, so it cannot gather a whole registry.
type nodeMetrics struct{ refused prometheus.Counter }

func (m *nodeMetrics) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		if counter, ok := c.(prometheus.Counter); ok && strings.Contains(counter.Desc().String(), refusedPlansMetric) {
			m.refused = counter
		}
	}
}

func (m *nodeMetrics) Register(c prometheus.Collector) error {
	m.MustRegister(c)
	return nil
}

func (*nodeMetrics) Unregister(prometheus.Collector) bool { return false }

// refusedPlans returns how many deletions by age the leader's second check has stopped.
func (m *nodeMetrics) refusedPlans() float64 {
	if m.refused == nil {
		panic("the replica has registered no counter " + refusedPlansMetric)
	}
	var value dto.Metric
	_ = m.refused.Write(&value) // a counter cannot fail
	return value.GetCounter().GetValue()
}
