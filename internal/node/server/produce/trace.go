package produce

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/logd-io/logd/internal/replica"
)

// batchTrace holds the trace of one batch. It is nil for an untraced batch, and its methods then do nothing.
type batchTrace struct {
	ctx    context.Context //nolint:containedctx // carries the parent span of the commit
	tracer trace.Tracer
	span   trace.Span // the append's own span; nil if the call's span is used
	commit replica.Commit
	legacy bool
}

// traceCall returns the trace for the batch of a call, or nil if the call's span is not recorded.
func traceCall(ctx context.Context, tracer trace.Tracer) *batchTrace {
	if tracer == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return nil
	}
	return &batchTrace{ctx: ctx, tracer: tracer}
}

// traceAppend starts the trace for a batch of an Append stream, or returns nil unless the proxy's traceparent
// is sampled.
func traceAppend(tracer trace.Tracer, parent []byte, b *replica.Batch) *batchTrace {
	if tracer == nil || len(parent) == 0 {
		return nil
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": string(parent)})
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return nil
	}
	ctx, span := tracer.Start(ctx, "append", trace.WithSpanKind(trace.SpanKindServer),
		trace.WithAttributes(attribute.Int64("logd.records", int64(b.Count)), attribute.Int("logd.bytes", b.RecordBytes())))
	return &batchTrace{ctx: ctx, tracer: tracer, span: span}
}

// attach makes the replica record the details of the batch's commit.
func (t *batchTrace) attach(b *replica.Batch) {
	if t != nil {
		b.Commit = &t.commit
		t.legacy = b.Legacy
	}
}

// settled ends the trace with the batch's outcome. The commit's span lasts from Raft's Apply until the
// records are readable.
func (t *batchTrace) settled(r replica.Result, err error) {
	if t == nil {
		return
	}
	if c := t.commit; c.Index != 0 {
		attrs := []attribute.KeyValue{
			attribute.Int64("raft.index", int64(c.Index)), attribute.Int64("raft.term", int64(c.Term)), attribute.Int("raft.batches", c.Batches),
		}
		if err == nil && r.Parts[0].Err == nil {
			attrs = append(attrs, attribute.Int64("logd.offset", int64(r.FirstOffset)), attribute.Int64("logd.records", int64(r.Count)),
				attribute.Bool("logd.duplicate", r.Duplicate))
		}
		if !t.legacy && len(r.Parts) > 0 {
			attrs = append(attrs, attribute.Int("logd.parts", len(r.Parts)))
		}
		_, span := t.tracer.Start(t.ctx, "commit", trace.WithTimestamp(c.ProposedAt), trace.WithAttributes(attrs...))
		span.End(trace.WithTimestamp(c.AppliedAt))
	}
	t.end(err)
}

// end ends the append's own span.
func (t *batchTrace) end(err error) {
	if t == nil || t.span == nil {
		return
	}
	if err != nil {
		t.span.SetStatus(codes.Error, err.Error())
	}
	t.span.End()
}
