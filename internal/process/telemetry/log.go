package telemetry

import (
	"fmt"
	"io"

	hclog "github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

// LogOptions describes the root logger.
type LogOptions struct {
	Name   string    // "logd", "logproxy"
	Level  string    // trace, debug, info, warn, error, off
	Format string    // text or json
	Output io.Writer // nil: nowhere. Except for an *Output, a slow writer blocks logging
	// Registerer gets the metric for lines that an *Output has dropped, with Name as its prefix.
	// Nil: no metrics.
	Registerer prometheus.Registerer
}

// NewLogger returns the root logger of a process. Packages get it through Named.
func NewLogger(o LogOptions) (*Logger, error) {
	level := hclog.LevelFromString(o.Level)
	if level == hclog.NoLevel {
		return nil, fmt.Errorf("unknown log level %q: use one of trace, debug, info, warn, error, off", o.Level)
	}
	if o.Format != "text" && o.Format != "json" {
		return nil, fmt.Errorf("unknown log format %q: use text or json", o.Format)
	}
	output := o.Output
	if output == nil {
		output = io.Discard
	}
	opts := hclog.LoggerOptions{Name: o.Name, Level: level, Output: output, JSONFormat: o.Format == "json"}
	dropped := func() uint64 { return 0 }
	if queue, ok := output.(*Output); ok {
		queue.formatMissing(opts)
		dropped = queue.Dropped
	}
	if o.Registerer != nil {
		if err := o.Registerer.Register(prometheus.NewCounterFunc(prometheus.CounterOpts{
			Namespace: o.Name, Subsystem: "log", Name: "lines_dropped_total",
			Help: "Log lines dropped because standard error blocked or failed.",
		}, func() float64 { return float64(dropped()) })); err != nil {
			return nil, fmt.Errorf("register log metrics: %w", err)
		}
	}
	return newWatched(&opts), nil
}
