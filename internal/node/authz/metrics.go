package authz

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	denied  *prometheus.CounterVec // by action
	reloads *prometheus.CounterVec // by result
	last    *prometheus.GaugeVec   // by result
	failing prometheus.Gauge
	errors  prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "logd", Subsystem: "acl", Name: name, Help: help}
	}
	m := &metrics{
		denied:  prometheus.NewCounterVec(prometheus.CounterOpts(opts("denied_total", "Calls denied, by action; \"role\" if the caller's role forbade the call, and \"revoked\" for a revoked principal.")), []string{"action"}),
		reloads: prometheus.NewCounterVec(prometheus.CounterOpts(opts("reloads_total", "Reloads of the acl files, after a change or on request.")), []string{"result"}),
		last:    prometheus.NewGaugeVec(prometheus.GaugeOpts(opts("last_reload_timestamp_seconds", "Unix time of the last acl reload with that result; 0: never.")), []string{"result"}),
		failing: prometheus.NewGauge(prometheus.GaugeOpts(opts("reload_failing", "1 while the acl files do not load and older rules are in force."))),
		errors:  prometheus.NewCounter(prometheus.CounterOpts(opts("errors_total", "Calls denied because the acl could not be evaluated."))),
	}
	m.denied.WithLabelValues("role")
	m.denied.WithLabelValues("revoked")
	for _, a := range []Action{Produce, Consume, Admin, Join, Impersonate, Manage} { // the others count as one of these
		m.denied.WithLabelValues(a.String())
	}
	for _, result := range []string{"ok", "failed"} {
		m.reloads.WithLabelValues(result)
		m.last.WithLabelValues(result)
	}
	if reg != nil {
		reg.MustRegister(m.denied, m.reloads, m.last, m.failing, m.errors)
	}
	return m
}

func missingRulesGauge(a *Authorizer) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "logd", Subsystem: "acl", Name: "missing_rules",
		Help: `Rules that calls at this node have lacked under consumer_names = "warn", and that the policy still lacks.`,
	}, func() float64 { return float64(len(a.current.Load().missing.all())) })
}

// reloaded counts a reload and notes its time.
func (m *metrics) reloaded(result string) {
	m.reloads.WithLabelValues(result).Inc()
	m.last.WithLabelValues(result).SetToCurrentTime()
}
