// Package tracing exports the spans of a node or a proxy that a program embeds. Pass the result of [Open] in agent.Deps,
// proxy.Deps or devcluster.Options.
package tracing

import "github.com/logd-io/logd/internal/process/telemetry"

type (
	// Tracing records spans and exports them. Nil means that tracing is off.
	Tracing = telemetry.Tracing
	// Options says which spans are recorded and where they go.
	Options = telemetry.TraceOptions
	// Collector is the address of an OpenTelemetry collector.
	Collector = telemetry.Collector
)

// Open starts tracing, or returns nil if o names no collector. It does not wait for the collector.
func Open(o Options) (*Tracing, error) { return telemetry.OpenTracing(o) }
