package kafka

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/observe/series"
)

// metrics counts requests. Its labels are bounded by the served APIs and by Kafka's error codes.
type metrics struct {
	requests                    *prometheus.CounterVec
	seconds                     *prometheus.HistogramVec
	requestBytes, responseBytes *prometheus.CounterVec
	connections                 prometheus.Gauge
}

// usage is what the metrics measure of a request.
type usage struct {
	began         time.Time
	requestBytes  int64
	responseBytes int
}

func beginUsage(frameBytes int64) usage { return usage{began: time.Now(), requestBytes: frameBytes} }

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "kafka_requests_total",
			Help: "Finished Kafka requests, by the first error in the response: NONE, its name, or CLOSED if the proxy closed the connection.",
		}, []string{"api", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "logproxy", Name: "kafka_request_duration_seconds",
			Help:    "Time from the start of a Kafka request until its response is written. It includes the waits of Fetch, JoinGroup and SyncGroup.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 60, 300},
		}, []string{"api"}),
		requestBytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "kafka_request_bytes_total", Help: "Size of the finished Kafka requests, before decompression.",
		}, []string{"api"}),
		responseBytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logproxy", Name: "kafka_response_bytes_total", Help: "Size of the responses to Kafka requests.",
		}, []string{"api"}),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "logproxy", Name: "kafka_connections", Help: "Open connections of Kafka's clients.",
		}),
	}
	m.requests.WithLabelValues(kmsg.Produce.Name(), codeNone)
	m.seconds.WithLabelValues(kmsg.Produce.Name())
	m.requestBytes.WithLabelValues(kmsg.Produce.Name())
	m.responseBytes.WithLabelValues(kmsg.Produce.Name())
	return m, series.Register(reg, m.requests, m.seconds, m.requestBytes, m.responseBytes, m.connections)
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
	name := r.api.key.Name()
	m.requests.WithLabelValues(name, code).Inc()
	m.seconds.WithLabelValues(name).Observe(time.Since(r.usage.began).Seconds())
	m.requestBytes.WithLabelValues(name).Add(float64(r.usage.requestBytes - r.body.N)) // a refused frame is not read to its end
	m.responseBytes.WithLabelValues(name).Add(float64(r.usage.responseBytes))
}
