package oidc

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/series"
)

// metrics have the label of a jwt block. No label comes from a token.
type metrics struct{ keys, isFailing *prometheus.GaugeVec }

type issuerMetrics struct{ keys, isFailing prometheus.Gauge }

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	gauge := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "logproxy", Subsystem: "jwt", Name: name, Help: help}, []string{"issuer"})
	}
	m := &metrics{
		keys:      gauge("keys", "The known public keys of an issuer. With 0, none of its tokens is accepted."),
		isFailing: gauge("fetch_failing", "1 while the last fetch of an issuer's keys has failed."),
	}
	return m, series.Register(reg, m.keys, m.isFailing)
}

func (m *metrics) of(issuer string) issuerMetrics {
	return issuerMetrics{keys: m.keys.WithLabelValues(issuer), isFailing: m.isFailing.WithLabelValues(issuer)}
}
