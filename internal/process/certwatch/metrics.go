package certwatch

import (
	"crypto/x509"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/series"
)

type metrics struct {
	notBefore *prometheus.GaugeVec   // by certificate
	notAfter  *prometheus.GaugeVec   // by certificate
	reloads   *prometheus.CounterVec // by result
	last      *prometheus.GaugeVec   // by result
}

// newMetrics registers the metrics with reg. If reg is nil, they are not exported.
func newMetrics(setting string, reg prometheus.Registerer) (*metrics, error) {
	labels := prometheus.Labels{"setting": setting}
	m := &metrics{
		notBefore: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: "logd", Subsystem: "tls", Name: "not_before_seconds", ConstLabels: labels,
			Help: "Unix time when the certificate in use, or its CA, became valid.",
		}, []string{"certificate"}),
		notAfter: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: "logd", Subsystem: "tls", Name: "not_after_seconds", ConstLabels: labels,
			Help: "Unix time when the certificate in use, or its CA, expires.",
		}, []string{"certificate"}),
		reloads: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logd", Subsystem: "tls", Name: "reloads_total", ConstLabels: labels,
			Help: "Reloads of changed certificate files.",
		}, []string{"result"}),
	}
	m.last = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Namespace: "logd", Subsystem: "tls", Name: "last_reload_timestamp_seconds", ConstLabels: labels,
		Help: "Unix time of the last certificate reload with that result; 0: never.",
	}, []string{"result"})
	for _, result := range []string{"loaded", "failed"} {
		m.reloads.WithLabelValues(result)
		m.last.WithLabelValues(result)
	}
	if err := series.Register(reg, m.notBefore, m.notAfter, m.reloads, m.last); err != nil {
		return nil, err
	}
	return m, nil
}

// countReload counts a reload and notes its time.
func (m *metrics) countReload(result string) {
	m.reloads.WithLabelValues(result).Inc()
	m.last.WithLabelValues(result).SetToCurrentTime()
}

func (m *metrics) setExpiry(leaf, ca *x509.Certificate) {
	m.notBefore.WithLabelValues("leaf").Set(float64(leaf.NotBefore.Unix()))
	m.notAfter.WithLabelValues("leaf").Set(float64(leaf.NotAfter.Unix()))
	m.notBefore.WithLabelValues("ca").Set(float64(ca.NotBefore.Unix()))
	m.notAfter.WithLabelValues("ca").Set(float64(ca.NotAfter.Unix()))
}
