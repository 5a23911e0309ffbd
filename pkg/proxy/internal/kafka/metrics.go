package kafka

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/observe/series"
)

// metrics counts requests. Its labels are bounded by the served APIs and by Kafka's error codes.
type metrics struct {
	requests    *prometheus.CounterVec
	connections prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "kafka_requests_total",
			Help: "Finished Kafka requests, by the first error in the response: NONE, its name, or CLOSED if the proxy closed the connection.",
		}, []string{"api", "code"}),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "logproxy", Name: "kafka_connections", Help: "Open connections of Kafka's clients.",
		}),
	}
	m.requests.WithLabelValues(kmsg.Produce.Name(), codeNone)
	return m, series.Register(reg, m.requests, m.connections)
}

const codeNone = "NONE"

// count counts a finished request. err is why it closes its connection, or nil.
func (m *metrics) count(r *request, err error) {
	code := codeNone
	switch {
	case r.firstCode != nil:
		code = r.firstCode.Message
	case err != nil:
		code = "CLOSED"
	}
	m.requests.WithLabelValues(r.api.key.Name(), code).Inc()
}
