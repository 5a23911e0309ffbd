package produce

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
)

const (
	// MaxMessage is the size of the largest message, except for MaxKafkaMessage. It exceeds the largest batch, so that a batch
	// somewhat over its limit gets an error that names the cause.
	MaxMessage = 4 << 20
	// appendWindow and appendBytes limit the unacknowledged batches of an Append stream. A proxy sends at
	// most five, each of up to 1 MiB. A larger Kafka batch is in flight alone.
	appendWindow = 16
	appendBytes  = 8 << 20
	// maxAppendDelay is how long the principal's rate limit may delay a batch because of earlier batches. The batch's
	// own size adds at most another second. The total must stay short, because a proxy treats a leader that is silent
	// for three seconds as gone. After OVERLOADED, the proxy retries at the given time with the same sequence numbers.
	maxAppendDelay = time.Second
)

// Append handles Node.Append, a proxy's stream of batches. Their principal hash is fixed when the stream opens.
func (s *Service) Append(stream grpc.ServerStream) error {
	by := call.CallerOf(stream.Context())
	principalHash := by.PrincipalHash()
	sentAt := sentAtOf(stream.Context())
	if len(metadata.ValueFromIncomingContext(stream.Context(), record.MetadataLocations)) == 0 {
		return call.ErrProxyTooOld // it would report wrong offsets for a topic with several partitions
	}
	if err := stream.SetHeader(metadata.Pairs(record.MetadataMaxRecordSize, strconv.Itoa(s.MaxRecordBytes))); err != nil {
		return err
	}
	var r record.AppendRequest // from measure to prepare
	return newPipeline(appendWindow, appendBytes, pace(by, maxAppendDelay), stages{
		measure: func(in []byte) (_ int, err error) {
			r, err = record.ParseAppend(in)
			if err != nil {
				return 0, recorderr.Refusal("", err)
			}
			return decodedSize(in, r.Parts)
		},
		prepare: func(ctx context.Context, _ []byte) (write, error) {
			w, err := s.prepareAppend(ctx, by, &r)
			r = record.AppendRequest{} // an idle stream keeps no message
			w.batch.Principal = by.Principal
			w.batch.PrincipalHash = principalHash
			w.batch.SentAt = sentAt
			sentAt = nil // it describes only the stream's first batch
			if err == nil && w.batch.SentAt != nil && !s.Replica.View().IsLeader {
				err = s.Progress.ConfirmLeader(ctx) // a new leader would refuse the batch until it has applied its log
			} else {
				s.awaitTopics(ctx)
			}
			return w, err
		},
		submit:       s.submitAppend,
		ack:          s.appendResponse,
		isBacklogged: s.Replica.IsBacklogged,
		backlogBytes: backloggedBytes,
		awaitPacking: s.Replica.AwaitPacking,
	}).run(s.Streams, stream)
}

// sentAtOf returns the position in a stream's record.MetadataSentAt, or nil. A malformed value counts as 0,
// which is always safe.
func sentAtOf(ctx context.Context) *record.Position {
	v := metadata.ValueFromIncomingContext(ctx, record.MetadataSentAt)
	if len(v) == 0 {
		return nil
	}
	at, err := strconv.ParseUint(v[0], 10, 64)
	if err != nil {
		at = 0
	}
	return new(record.Position(at))
}

// prepareAppend converts an AppendRequest to a write. It checks the records although the proxy has already done so,
// since a record cannot be taken out of the log again.
func (s *Service) prepareAppend(ctx context.Context, by call.Caller, r *record.AppendRequest) (w write, err error) {
	if err := checkOneKind(r.Parts); err != nil {
		return w, err
	}
	// A bad frame ends the stream, since no client is at fault. The proxy then builds its batches again from their records.
	offered, err := decodeOffers(r.Parts)
	if err != nil {
		return w, err
	}
	w, err = s.prepareJobs(ctx, by, r.Parts)
	w.offers = offered
	if err == nil {
		err = s.refuseMissingTopics(ctx, &w)
	}
	w.batch.Producer = r.Producer
	w.batch.Epoch = r.Epoch
	w.batch.FirstSeq = r.FirstSequence
	w.traceparent = slices.Clone(r.Traceparent) // the pipeline frees the message before it submits the batch
	return w, err
}

func (s *Service) submitAppend(w write) (submission, error) {
	return s.submit(w, traceAppend(s.Tracer, w.traceparent, &w.batch))
}

// appendResponse appends a node.v1.AppendResponse to out.
func (s *Service) appendResponse(out []byte, b submission, r replica.Result) ([]byte, error) {
	resp := &nodev1.AppendResponse{
		FirstSequence: b.seq, FirstOffset: uint64(r.FirstOffset), Count: b.count, Duplicate: r.Duplicate, Position: uint64(r.Position),
		Parts: make([]*nodev1.PartResult, len(r.Parts)),
	}
	results := make([]nodev1.PartResult, len(r.Parts)) // one allocation for all
	for i, p := range r.Parts {
		resp.Parts[i] = &results[i]
		results[i].KeptFrame = b.parts[i].Offer != nil && b.parts[i].Offer.IsKept
		if err := s.describePart(&results[i], b.parts[i].Topic, p); err != nil {
			// The batch is committed, so the error must not look like a refusal of its other parts.
			return nil, call.OutcomeError(err)
		}
	}
	return call.AppendMessage(out, resp), nil
}

// describePart puts the outcome of a part into result.
func (s *Service) describePart(result *nodev1.PartResult, topic string, p replica.PartResult) (err error) {
	if p.Err != nil {
		refusal := status.Convert(s.Errors.Status(nodev1.Node_Append_FullMethodName, p.Err)).Proto()
		refusal.Message = strings.ToValidUTF8(refusal.Message, "?") // a principal's name may be any bytes
		result.Error, err = proto.Marshal(refusal)
		return err
	}
	result.Offset = uint64(p.Offset)
	result.TopicId = s.topicIDOf(topic, p)
	result.Duplicate = p.IsKnownByID()
	result.AppendTime = s.appendTimeOf(topic, p)
	result.Partitions = make([]uint32, len(p.Locations))
	result.Offsets = make([]uint64, len(p.Locations))
	for i, at := range p.Locations {
		result.Partitions[i] = at.Partition
		result.Offsets[i] = uint64(at.Offset)
	}
	return nil
}
