package consume

import (
	"context"
	"maps"
	"slices"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

// startSpan starts the span that covers the fetch from one node, and returns the function that ends it. The span is a
// child of one consume stream's span, and links to the span of each stream that currently shares the fetch.
func (p *fetch) startSpan(ctx context.Context, node string) (context.Context, func(error)) {
	tracer := p.hub.fan.svc.relay.Tracer
	if tracer == nil {
		return ctx, func(error) {}
	}
	p.hub.mu.Lock()
	spans := slices.Collect(maps.Keys(p.spans))
	p.hub.mu.Unlock()
	if len(spans) == 0 {
		return ctx, func(error) {}
	}
	links := make([]trace.Link, len(spans))
	for i, s := range spans {
		links[i].SpanContext = s.SpanContext()
	}
	ctx, span := tracer.Start(trace.ContextWithSpan(ctx, spans[0]), "stream segment", trace.WithLinks(links...),
		trace.WithAttributes(attribute.String("logd.upstream", node), attribute.Stringer("logd.topic", p.hub.key.topic),
			attribute.Int64("logd.offset", int64(p.nextOffset))))
	return ctx, func(err error) {
		span.SetAttributes(attribute.Int64("logd.next_offset", int64(p.nextOffset)))
		if err != nil {
			span.AddEvent("moves on", trace.WithAttributes(attribute.String("why", err.Error())))
		}
		span.End()
	}
}
