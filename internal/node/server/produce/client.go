package produce

import (
	"context"
	"errors"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// produceWindow and produceBytes limit the unacknowledged records of a ProduceStream. produceBytes is a
	// sixteenth of what a node may have in flight by default.
	produceWindow = 1024
	produceBytes  = 2 << 20
)

// produceParser returns the write that a client's request asks for, if the client may do that.
type produceParser func(by call.Caller, in []byte) (write, error)

// ParseLogRecord parses a log.v1.ProduceRequest.
func (s *Service) ParseLogRecord(_ call.Caller, in []byte) (write, error) {
	rec, err := record.OfRequest(in)
	if e, ok := errors.AsType[*record.StructureError](err); ok && e.Err == nil { // the record has the wrong wire type
		return write{}, recorderr.Refusal("record", err)
	}
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	return s.legacyRecord(rec)
}

// legacyRecord returns the legacy batch for a single record. The server's DESIGN.md says what such a batch is for.
func (s *Service) legacyRecord(rec []byte) (write, error) {
	now := s.Clock.Await().Stamp.UnixNano()
	stored, err := record.Store(rec, s.MaxRecordBytes, now)
	if err != nil {
		return write{}, recorderr.Refusal("record", err)
	}
	return write{batch: replica.LegacyBatch(1, stored, now)}, nil
}

// ParseTopicRecord parses a TopicProduceRequest. A record for the topic "default" that has neither a condition nor a
// done token stays a legacy batch.
func (s *Service) ParseTopicRecord(by call.Caller, in []byte) (write, error) {
	r, err := record.ParseTopicProduce(in, "")
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	topic, namesPartition := record.ResolveTopic(r.Topic)
	if _, err := by.Permit(topic); err != nil {
		return write{}, err
	}
	if err := permitDone(by, r.Done); err != nil {
		return write{}, err
	}
	w, err := s.legacyRecord(r.Record)
	plain := !r.Conditional && r.Done == nil
	if err != nil || r.Topic == record.DefaultTopic && plain {
		return w, err
	}
	b := &w.batch
	b.Parts[0] = record.Part{
		Topic: topic, NamesPartition: namesPartition, Count: 1, Records: b.Parts[0].Records,
		Expected: r.Expected, Conditional: r.Conditional, Done: r.Done,
	}
	b.Legacy = false
	b.ReadsLocations = true
	b.Principal = by.Principal
	b.Creator = by.Creator(b.Parts...)
	// A condition, a done token or the creation of a topic may be refused at the commit. With later records in
	// flight, a stream could then report only an unknown outcome.
	_, findErr := s.Catalog.Find(topic)
	w.exclusive = !plain || findErr != nil
	return w, nil // the write creates a missing topic
}

// groupParser returns the parser of a request that is one group of parts.
func (s *Service) groupParser(parse func(in []byte, limit int) ([]record.Part, error)) produceParser {
	return func(by call.Caller, in []byte) (write, error) {
		parts, err := parse(in, s.MaxRecordBytes)
		if err != nil {
			return write{}, recorderr.Refusal("", err)
		}
		w := s.prepareParts(by, parts)
		return w, w.batch.Refusal(0)
	}
}

// requestID returns the hash of the caller's request id, or zero if the call has none.
func requestID(ctx context.Context) (record.Key, error) {
	ids := append(metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID), metadata.ValueFromIncomingContext(ctx, record.MetadataRawRequestID)...)
	id, err := record.KeyOf(call.CallerOf(ctx).Principal, ids)
	return id, recorderr.ToAPI(err)
}

// Produce returns the handler of Log.Produce or Topics.Produce.
func (s *Service) Produce(parse produceParser) func(context.Context, *call.Frame) (*call.Frame, error) {
	return func(ctx context.Context, req *call.Frame) (*call.Frame, error) {
		r, err := s.commit(ctx, parse, req.In)
		if err != nil {
			return nil, err
		}
		p := r.Parts[0]
		resp := &logv1.ProduceResponse{Offset: uint64(r.FirstOffset), Partition: placement.FirstPartition(p.Locations), Duplicate: p.IsKnownByID()}
		return call.Response(call.AppendMessage(nil, resp)), nil
	}
}

// appendProduceResponse runs for each record of a stream, so it allocates no message.
func appendProduceResponse(out []byte, r replica.Result) []byte {
	return record.AppendProducedPartition(record.AppendProduceResponse(out, r.FirstOffset), r.Parts[0].Locations)
}

// ProduceBatch handles Topics.ProduceBatch.
func (s *Service) ProduceBatch(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	r, err := s.commit(ctx, s.groupParser(record.ParseProduceBatch), req.In)
	if err != nil {
		return nil, err
	}
	return batchResponse(r), nil
}

func batchResponse(r replica.Result) *call.Frame {
	resp := &logv1.ProduceBatchResponse{Duplicate: r.Parts[0].IsKnownByID()}
	for i, p := range r.Parts {
		resp.Offsets = append(resp.Offsets, uint64(p.Offset))
		resp.Placements = placement.Append(resp.Placements, i, p.Locations)
	}
	return call.Response(call.AppendMessage(nil, resp))
}

// commit appends what a unary call asks for, and waits for the outcome.
func (s *Service) commit(ctx context.Context, parse produceParser, in []byte) (r replica.Result, err error) {
	by := call.CallerOf(ctx)
	w, err := parse(by, in)
	if err != nil {
		return r, err
	}
	w.batch.Parts[0].Key, err = requestID(ctx)
	if err != nil {
		return r, err
	}
	r, err = s.submitAndWait(ctx, w, len(in))
	if err != nil {
		return r, err
	}
	return r, r.Parts[0].Err
}

// submitAndWait appends the write of a request with size bytes. A group's refusal is in the result, and not in the error.
func (s *Service) submitAndWait(ctx context.Context, w write, size int) (r replica.Result, err error) {
	by := call.CallerOf(ctx)
	w.batch.Principal = by.Principal
	if err := by.Rates.Produce(by.Principal, size); err != nil {
		return r, err
	}
	s.Replica.AwaitPacking(ctx, replica.ThrottledBytes(w.batch.Parts))
	if ctx.Err() != nil {
		return r, apierr.NotSent{} // the client has given up, and may retry
	}
	s.awaitTopics(ctx)
	b, err := s.submit(w, traceCall(ctx, s.Tracer))
	if err != nil {
		return r, err
	}
	select {
	case <-b.pending.Done():
	case <-ctx.Done():
		// The batch may still commit. After any other error, the caller could send the records a second time.
		return r, apierr.OutcomeUnknown{}
	}
	r, err = b.pending.Result()
	b.trace.settled(r, err)
	if _, reused := errors.AsType[apierr.RequestIDReused](err); reused {
		return r, err // the record certainly was not appended
	}
	if err != nil {
		return r, call.OutcomeError(err)
	}
	return r, nil
}
