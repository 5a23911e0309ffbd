package produce

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// ProduceStream returns the handler of Log.ProduceStream or Topics.ProduceStream.
func (s *Service) ProduceStream(parse produceParser) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error { return s.serveStream(stream, parse, appendProduceResponse) }
}

// ProduceBatchStream handles Topics.ProduceBatchStream.
func (s *Service) ProduceBatchStream(stream grpc.ServerStream) error {
	if call.CallerOf(stream.Context()).Identity.Role == tlsconf.RoleProxy {
		// A proxy that passes this method through would hide no failover, and advance no session.
		return protocol.TooOld("this proxy")
	}
	if err := stream.SetHeader(metadata.Pairs(record.MetadataLogTopic, record.DefaultTopic)); err != nil {
		return err
	}
	return s.serveStream(stream, s.parseTopicRecords, func(out []byte, r replica.Result) []byte {
		return placement.AppendPartResponse(out, r.FirstOffset, r.Parts[0].Locations)
	})
}

// parseTopicRecords parses a log.v1.TopicRecords.
func (s *Service) parseTopicRecords(by call.Caller, in []byte) (write, error) {
	buf := buffers.Pool.Get(len(in))
	defer buffers.Pool.Put(buf) // the write has a copy of the records
	part, err := record.ParseTopicRecords(*buf, in, s.MaxRecordBytes)
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	if part.Topic == record.DefaultTopic && !part.Conditional {
		return s.legacyRecords(by, &part)
	}
	w := s.prepareParts(by, []record.Part{part})
	w.batch.Principal = by.Principal
	_, findErr := s.Catalog.Find(w.batch.Parts[0].Topic)
	w.exclusive = part.Conditional || findErr != nil
	return w, w.batch.Refusal(0)
}

// legacyRecords returns the legacy batch for a part of the topic "default".
func (s *Service) legacyRecords(by call.Caller, part *record.Part) (write, error) {
	if _, err := by.Permit(record.DefaultTopic); err != nil {
		return write{}, err
	}
	now := s.Clock.Await().Stamp.UnixNano()
	records, err := record.StoreBatch(part.Records, part.Count, s.MaxRecordBytes, now)
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	return write{batch: replica.LegacyBatch(part.Count, records, now)}, nil
}

// serveStream appends a client's requests in order. Each has one part, and gets one response.
func (s *Service) serveStream(stream grpc.ServerStream, parse produceParser, appendResponse func([]byte, replica.Result) []byte) error {
	// A stream does not deduplicate by request id. Ignoring one would let the client believe that a retry is safe.
	if err := record.CheckStreamIDs(metadata.ValueFromIncomingContext(stream.Context(), record.MetadataRequestID)); err != nil {
		return recorderr.ToAPI(err)
	}
	by := call.CallerOf(stream.Context())
	return newPipeline(produceWindow, produceBytes, pace(by, 0), stages{
		prepare: func(ctx context.Context, in []byte) (write, error) {
			s.awaitTopics(ctx)
			return parse(by, in)
		},
		submit: func(w write) (submission, error) { return s.submit(w, traceCall(stream.Context(), s.Tracer)) },
		ack: func(out []byte, _ submission, r replica.Result) ([]byte, error) {
			return appendResponse(out, r), r.Parts[0].Err
		},
		isBacklogged: s.Replica.IsBacklogged,
		backlogBytes: backloggedClientBytes,
		awaitPacking: s.Replica.AwaitPacking,
	}).run(s.Streams, stream)
}
