package throttle

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/series"
)

// limit is the setting whose rate was exceeded.
type limit string

const (
	produce  limit = "produce_rate"
	consume  limit = "consume_rate"
	requests limit = "request_rate"
)

// outcome is what happened to the call or stream.
type outcome string

const (
	waited  outcome = "waited"
	refused outcome = "refused"
)

// metrics has no label for the principal, since there can be any number of them.
type metrics struct {
	throttled  *prometheus.CounterVec
	seconds    prometheus.Counter
	principals prometheus.GaugeFunc
}

func newMetrics(namespace string, principals func() int) *metrics {
	m := &metrics{
		throttled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "throttled_total",
			Help: "Times a principal exceeded a rate limit, and had to wait or was refused.",
		}, []string{"limit", "outcome"}),
		seconds: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: namespace, Name: "throttled_seconds_total",
			Help: "Time that streams waited at a principal's rate limit.",
		}),
		principals: prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: namespace, Name: "throttle_principals",
			Help: "Principals whose rates are tracked.",
		}, func() float64 { return float64(principals()) }),
	}
	for _, l := range []limit{produce, consume, requests} {
		for _, o := range []outcome{waited, refused} {
			m.throttled.WithLabelValues(string(l), string(o))
		}
	}
	return m
}

func (m *metrics) register(reg prometheus.Registerer) error {
	return series.Register(reg, m.throttled, m.seconds, m.principals)
}

func (m *metrics) count(setting limit, result outcome, d time.Duration) {
	m.throttled.WithLabelValues(string(setting), string(result)).Inc()
	m.seconds.Add(d.Seconds())
}
