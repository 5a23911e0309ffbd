package telemetry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	hclog "github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"
)

// The limits of tracing.
const (
	maxQueuedSpans = 2048 // spans that wait to be exported; more are dropped
	maxExportSpans = 512  // spans in one export
	exportInterval = 2 * time.Second
	exportTimeout  = 5 * time.Second // time for one export
	maxSpanLinks   = 1024            // links of one span; the span of a batch has one for each call in it
	flushTimeout   = 3 * time.Second // time for the last export
)

// TraceOptions says which spans are recorded and where they go.
type TraceOptions struct {
	Program, Version string
	// Instance tells this process from others of its program, as service.instance.id. Empty: the host's name and the process id.
	Instance  string
	Collector Collector // the zero value: no traces
	// SampleRatio is the fraction of traces that is recorded, from 0 to 1. It applies to traces that begin here. For
	// others, the client decides.
	SampleRatio float64
	Logger      hclog.Logger          // nil: quiet
	Registerer  prometheus.Registerer // nil: no metrics
}

// Tracing records spans and exports them. A nil *Tracing means that tracing is off: its methods
// return nil, so that calls cost nothing.
type Tracing struct {
	provider *sdktrace.TracerProvider
	program  string
}

// OpenTracing starts tracing. It returns nil if there is no collector. It does not wait for the
// collector: if that cannot be reached, only spans are lost.
func OpenTracing(o TraceOptions) (*Tracing, error) {
	if o.Collector == (Collector{}) {
		return nil, nil
	}
	if err := checkCollector(o.Collector.URL); err != nil {
		return nil, err
	}
	client := newExporter(o.Collector)
	if err := client.Start(context.Background()); err != nil { // does not connect yet
		return nil, fmt.Errorf("otlp exporter: %w", err)
	}
	out := &countingExporter{SpanExporter: client, log: o.Logger}
	if out.log == nil {
		out.log = hclog.NewNullLogger()
	}
	out.registerCounters(o.Program, o.Registerer)
	limits := sdktrace.NewSpanLimits()
	limits.LinkCountLimit = maxSpanLinks
	return &Tracing{program: o.Program, provider: sdktrace.NewTracerProvider(
		sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(o.SampleRatio))),
		sdktrace.WithRawSpanLimits(limits),
		sdktrace.WithResource(resourceOf(o, out.log)),
		sdktrace.WithSpanProcessor(countingProcessor{out.ended, sdktrace.NewBatchSpanProcessor(out,
			sdktrace.WithMaxQueueSize(maxQueuedSpans), sdktrace.WithMaxExportBatchSize(maxExportSpans),
			sdktrace.WithBatchTimeout(exportInterval), sdktrace.WithExportTimeout(exportTimeout))}),
	)}, nil
}

// newExporter returns the library's exporter, which also reads the environment variables for headers, compression and
// certificates. It drops spans that it cannot export at once, so that a collector does not get a long backlog after an
// outage.
func newExporter(to Collector) *otlptrace.Exporter {
	if to.HTTP {
		return otlptrace.NewUnstarted(otlptracehttp.NewClient(otlptracehttp.WithEndpointURL(to.URL),
			otlptracehttp.WithTimeout(exportTimeout), otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: false})))
	}
	return otlptracegrpc.NewUnstarted(otlptracegrpc.WithEndpointURL(to.URL),
		otlptracegrpc.WithTimeout(exportTimeout), otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig{Enabled: false}))
}

// resourceOf returns the description of this process for spans. OTEL_SERVICE_NAME and
// OTEL_RESOURCE_ATTRIBUTES take precedence.
func resourceOf(o TraceOptions, log hclog.Logger) *resource.Resource {
	host, _ := os.Hostname() // without it, the process id remains
	instance := cmp.Or(o.Instance, host+":"+strconv.Itoa(os.Getpid()))
	res, err := resource.New(context.Background(), resource.WithAttributes(attribute.String("service.name", o.Program),
		attribute.String("service.version", o.Version), attribute.String("service.instance.id", instance)), resource.WithFromEnv())
	if err != nil {
		log.Warn("not all of OTEL_RESOURCE_ATTRIBUTES can be read", "err", err)
	}
	return res
}

// Tracer returns the tracer that starts spans, or nil if tracing is off.
func (t *Tracing) Tracer() trace.Tracer {
	if t == nil {
		return nil
	}
	return t.provider.Tracer("github.com/logd-io/logd/" + t.program)
}

// ServerOptions returns the options for a grpc.Server whose calls have spans.
func (t *Tracing) ServerOptions() []grpc.ServerOption {
	if t == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.StatsHandler(t.ServerStats())}
}

// ServerStats returns the handler that gives a server's calls their spans, or nil if t is nil.
func (t *Tracing) ServerStats() stats.Handler {
	if t == nil {
		return nil
	}
	return otelgrpc.NewServerHandler(t.options()...)
}

// DialOptions returns the options for a connection whose calls have spans.
func (t *Tracing) DialOptions() []grpc.DialOption {
	if t == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithStatsHandler(otelgrpc.NewClientHandler(t.options()...))}
}

func (t *Tracing) options() []otelgrpc.Option {
	return []otelgrpc.Option{
		otelgrpc.WithTracerProvider(t.provider), otelgrpc.WithMeterProvider(noop.NewMeterProvider()),
		otelgrpc.WithPropagators(propagation.TraceContext{}), otelgrpc.WithFilter(isTraced),
	}
}

// isTraced returns whether a call has a span. Probes and streams between processes, which may
// never end, have none. The batches of an Append stream have spans of their own.
func isTraced(info *stats.RPCTagInfo) bool {
	switch info.FullMethodName {
	case "/node.v1.Node/Append", "/node.v1.Node/AppendKafka", "/node.v1.Node/WatchCluster":
		return false
	}
	return !strings.HasPrefix(info.FullMethodName, "/grpc.")
}

// Close exports the waiting spans, for a few seconds at most, and ends tracing.
func (t *Tracing) Close() error {
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("end of tracing: %w", err)
	}
	return nil
}

// countingProcessor counts the spans that end, including the spans that the queue drops.
type countingProcessor struct {
	ended prometheus.Counter
	sdktrace.SpanProcessor
}

func (c countingProcessor) OnEnd(s sdktrace.ReadOnlySpan) {
	if s.SpanContext().IsSampled() {
		c.ended.Inc()
	}
	c.SpanProcessor.OnEnd(s)
}

// countingExporter counts exported spans, and logs when exports begin to fail and when they work again.
// The library would write each failure to standard error.
type countingExporter struct {
	sdktrace.SpanExporter
	log     hclog.Logger
	failing atomic.Bool

	ended, exported, failed prometheus.Counter
}

func (e *countingExporter) registerCounters(program string, reg prometheus.Registerer) {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(reg).NewCounter(prometheus.CounterOpts{Namespace: program, Subsystem: "trace", Name: name, Help: help})
	}
	e.ended = counter("spans_ended_total", "Recorded spans, including spans that wait for export or that a full queue dropped.")
	e.exported = counter("spans_exported_total", "Spans that the collector accepted.")
	e.failed = counter("spans_failed_total", "Spans that could not be sent to the collector.")
}

func (e *countingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	if err := e.SpanExporter.ExportSpans(ctx, spans); err != nil {
		e.failed.Add(float64(len(spans)))
		if !e.failing.Swap(true) {
			e.log.Warn("traces cannot be exported", "err", err)
		}
		return nil
	}
	e.exported.Add(float64(len(spans)))
	if e.failing.Swap(false) {
		e.log.Info("traces are exported again")
	}
	return nil
}
