package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
)

const (
	// produceWindow and produceBytes limit the unacknowledged records of a ProduceStream. produceBytes is a
	// sixteenth of what a node may have in flight by default.
	produceWindow = 1024
	produceBytes  = 2 << 20
)

// write is a batch that is ready for the replica.
type write struct {
	batch replica.Batch
	// refused says for each part why this node has refused it. It is nil if the node has refused none.
	refused []error
	// exclusive is true if the state machine may well refuse the batch. A ProduceStream then has nothing else in
	// flight, so that it appends no record after a refusal.
	exclusive   bool
	traceparent []byte // the trace context of a batch from a proxy
}

// produceParser returns the write that a client's request asks for, if the client may do that.
type produceParser func(by caller, in []byte) (write, error)

// parseLogRecord parses a ProduceRequest.
func (s *Server) parseLogRecord(_ caller, in []byte) (write, error) {
	rec, err := produceRecord(in)
	if err != nil {
		return write{}, err
	}
	return s.singleRecordWrite(rec)
}

// singleRecordWrite returns the write of a single record, as a batch without parts.
func (s *Server) singleRecordWrite(rec []byte) (write, error) {
	now := s.cfg.Clock().UnixNano()
	stored, err := record.Store(rec, s.cfg.MaxRecordBytes, now)
	if err != nil {
		return write{}, recorderr.Refusal("record", err)
	}
	return write{batch: replica.Batch{Count: 1, Records: stored, Timestamp: now}}, nil
}

// parseTopicRecord parses a TopicProduceRequest. A record for the topic "default" that has neither a condition nor a
// done token becomes a batch without parts.
func (s *Server) parseTopicRecord(by caller, in []byte) (write, error) {
	r, err := record.ParseTopicProduce(in, "")
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	if _, err := s.permit(by, r.Topic); err != nil {
		return write{}, err
	}
	if err := s.permitDone(by, r.Done); err != nil {
		return write{}, err
	}
	w, err := s.singleRecordWrite(r.Record)
	plain := !r.Conditional && r.Done == nil
	if err != nil || r.Topic == record.DefaultTopic && plain {
		return w, err
	}
	b := &w.batch
	b.Parts = []record.Part{{Topic: r.Topic, Count: 1, Records: b.Records, Expected: r.Expected, Conditional: r.Conditional, Done: r.Done}}
	b.Records, b.Creator = nil, by.creator(b.Parts...)
	_, findErr := s.topics.Find(r.Topic)
	w.exclusive = !plain || findErr != nil
	return w, nil
}

// parseTopicBatch parses a ProduceBatchRequest.
func (s *Server) parseTopicBatch(by caller, in []byte) (write, error) {
	parts, err := record.ParseProduceBatch(in, s.cfg.MaxRecordBytes)
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	w := s.prepareParts(by, parts)
	if w.refused != nil {
		return write{}, w.refused[0]
	}
	return w, nil
}

// requestKey returns the key of the caller's request id, or zero if the call has none.
func requestKey(ctx context.Context) (record.Key, error) {
	key, err := record.KeyOf(callerOf(ctx).principal, metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID))
	return key, recorderr.ToAPI(err)
}

// produce returns the handler of Log.Produce or Topics.Produce.
func (s *Server) produce(parse produceParser) frameHandler {
	return func(ctx context.Context, req *frame) (*frame, error) {
		r, err := s.commit(ctx, parse, req.in)
		if err != nil {
			return nil, err
		}
		return produceResponse(r.FirstOffset), nil
	}
}

// produceBatch answers Topics.ProduceBatch.
func (s *Server) produceBatch(ctx context.Context, req *frame) (*frame, error) {
	r, err := s.commit(ctx, s.parseTopicBatch, req.in)
	if err != nil {
		return nil, err
	}
	offsets := make([]record.Offset, len(r.Parts))
	for i, p := range r.Parts {
		offsets[i] = p.Offset
	}
	return &frame{out: [][]byte{record.AppendProduceBatchResponse(nil, offsets)}}, nil
}

// commit appends what a unary call asks for, and waits for the outcome.
func (s *Server) commit(ctx context.Context, parse produceParser, in []byte) (r replica.Result, err error) {
	by := callerOf(ctx)
	w, err := parse(by, in)
	if err != nil {
		return r, err
	}
	key := &w.batch.Key
	if len(w.batch.Parts) > 0 {
		key = &w.batch.Parts[0].Key
	}
	if *key, err = requestKey(ctx); err != nil {
		return r, err
	}
	if err := by.rates.Produce(by.principal, len(in)); err != nil {
		return r, err
	}
	if err := s.enableTopicsFor(ctx, by, w.batch.Parts...); err != nil {
		return r, err
	}
	t := s.traceCall(ctx)
	p, err := s.submit(w, t)
	if err != nil {
		return r, err
	}
	select {
	case <-p.Done():
	case <-ctx.Done():
		return r, apierr.OutcomeUnknown{}
	}
	r, err = p.Result()
	t.settled(r, err)
	if errors.As(err, new(apierr.RequestIDReused)) {
		return r, err // the record certainly was not appended
	}
	if err != nil {
		return r, outcomeError(err)
	}
	return r, firstRefusal(r)
}

// submit hands a write to the replica, and does not wait for Raft.
func (s *Server) submit(w write, t *batchTrace) (p PendingBatch, err error) {
	w.batch.Commit = t.commitInfo()
	switch {
	case w.batch.Key != record.Key{}:
		return s.submitKeyed(w.batch)
	case slices.ContainsFunc(w.batch.Parts, func(p record.Part) bool { return p.Key != record.Key{} }):
		p, err = s.submitKeyedParts(&w)
	default:
		p, err = s.replica.Submit(w.batch)
	}
	if err != nil || len(w.batch.Parts) == 0 {
		return p, err
	}
	return &pendingParts{p, s, w.batch.Parts, w.refused}, nil
}

// pace returns a function that delays a stream's message until the caller's rate limits allow it. waitLimit bounds
// each wait; 0 means no bound. pace returns nil if the caller has no rate limits.
func (c caller) pace(waitLimit time.Duration) func(ctx context.Context, n int) error {
	if c.rates == nil {
		return nil
	}
	return func(ctx context.Context, n int) error { return c.rates.Message(ctx, c.principal, n, waitLimit) }
}

// produceStream returns the handler of Log.ProduceStream or Topics.ProduceStream.
func (s *Server) produceStream(parse produceParser) streamHandler {
	return func(stream grpc.ServerStream) error {
		if err := record.CheckStreamIDs(metadata.ValueFromIncomingContext(stream.Context(), record.MetadataRequestID)); err != nil {
			return recorderr.ToAPI(err)
		}
		by := callerOf(stream.Context())
		return newPipeline(produceWindow, produceBytes, by.pace(0), stages{
			prepare: func(ctx context.Context, in []byte) (write, error) {
				w, err := parse(by, in)
				if err == nil {
					err = s.enableTopicsFor(ctx, by, w.batch.Parts...)
				}
				return w, err
			},
			submit: func(w write) (submission, error) {
				t := s.traceCall(stream.Context())
				p, err := s.submit(w, t)
				return submission{count: 1, pending: p, trace: t}, err
			},
			ack: func(_ submission, r replica.Result) ([]byte, error) {
				return record.AppendProduceResponse(nil, r.FirstOffset), firstRefusal(r)
			},
		}).run(s, stream)
	}
}
