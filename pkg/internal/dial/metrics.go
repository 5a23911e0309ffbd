package dial

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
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
	if reg == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.failures, m.remembered} {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	return m, nil
}
