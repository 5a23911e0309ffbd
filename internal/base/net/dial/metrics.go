package dial

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/series"
)

type metrics struct{ failures, remembered prometheus.Counter }

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "logd", Subsystem: "names", Name: name, Help: help})
	}
	m := &metrics{
		failures:   counter("lookup_failures_total", "Lookups of a host name that found no address."),
		remembered: counter("remembered_total", "Times a slow or failed lookup fell back to a remembered address."),
	}
	if err := series.Register(reg, m.failures, m.remembered); err != nil {
		return nil, err
	}
	return m, nil
}
