package membudget

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/series"
)

// Usage is the state of one use.
type Usage struct {
	Reserved int    // bytes
	Waiting  int    // calls
	Refused  uint64 // calls, since the start
}

// Usage returns the current state of a use.
func (b *Budget) Usage(use Use) Usage {
	if b == nil {
		return Usage{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := &b.pools[use]
	return Usage{p.used, p.waiting, p.refused}
}

// IsContended returns whether calls wait for a use. Nothing waits for Calls or Windows, so those are contended from half
// of their limit.
func (b *Budget) IsContended(use Use) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := &b.pools[use]
	return p.waiting > 0 || use < Requests && p.used > p.limit/2
}

// Limit returns the size of the budget in bytes, or 0 if there is no limit.
func (b *Budget) Limit() int {
	if b == nil {
		return 0
	}
	return b.limit
}

// MaxConns returns how many idle connections take half of the budget, or 0 if there is no limit.
func (b *Budget) MaxConns() int { return b.Limit() / 2 / ConnBytes }

// Register adds the budget's metrics to reg, with program as their prefix.
func (b *Budget) Register(reg prometheus.Registerer, program string) error {
	all := []prometheus.Collector{prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: program, Name: "memory_budget_bytes", Help: "The memory that clients may use: limits.memory, or its default. 0: no limit.",
	}, func() float64 { return float64(b.Limit()) })}
	for use := range useCount {
		opts := func(name, help string) prometheus.GaugeOpts {
			return prometheus.GaugeOpts{Namespace: program, Name: name, Help: help, ConstLabels: prometheus.Labels{"use": uses[use].name}}
		}
		all = append(all,
			prometheus.NewGaugeFunc(opts("memory_reserved_bytes", "Memory reserved for calls, windows, requests, expansion, responses, streams, encoding or copies."),
				func() float64 { return float64(b.Usage(use).Reserved) }),
			prometheus.NewGaugeFunc(opts("memory_waiting_calls", "Calls that wait for memory."),
				func() float64 { return float64(b.Usage(use).Waiting) }),
			prometheus.NewCounterFunc(prometheus.CounterOpts(opts("memory_refused_total", "Calls that got OVERLOADED for lack of memory.")),
				func() float64 { return float64(b.Usage(use).Refused) }))
	}
	return series.Register(reg, all...)
}
