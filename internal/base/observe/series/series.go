// Package series registers a process's own metrics, and reads their current values for its status and its admin page.
package series

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Register adds the collectors to reg, and stops at the first error. With a nil reg it does nothing.
func Register(reg prometheus.Registerer, collectors ...prometheus.Collector) error {
	if reg == nil {
		return nil
	}
	for _, c := range collectors {
		if err := reg.Register(c); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	return nil
}

// Each calls f for every series of c.
func Each(c prometheus.Collector, f func(x *dto.Metric)) {
	ch := make(chan prometheus.Metric, 64) // a few at a time
	go func() {                            // ends with Collect, which the loop below drains
		defer close(ch)
		c.Collect(ch)
	}()
	for m := range ch {
		var x dto.Metric
		if m.Write(&x) != nil {
			continue // it has no value
		}
		f(&x)
	}
}

// Sum returns the total of all series of a counter.
func Sum(c prometheus.Collector) (total float64) {
	Each(c, func(x *dto.Metric) { total += x.GetCounter().GetValue() })
	return total
}
