package read

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/internal/rpc/burst"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/progress"
)

// consumeBytes is how much a ConsumeStream reads at a time.
const consumeBytes = 256 << 10

// logRead returns the read that a request asks for.
func (s *Service) logRead(by call.Caller, req *logv1.ConsumeRequest) readCall {
	q := s.readDefault(by)
	q.offset, q.linearizable = record.Offset(req.GetOffset()), req.GetLinearizable()
	return q
}

// topicRead returns the read that a request without a cursor asks for.
func (s *Service) topicRead(by call.Caller, req *logv1.TopicConsumeRequest) (readCall, error) {
	if err := record.CheckCursorFields(req, false); err != nil {
		return readCall{}, err
	}
	q, err := s.readTopic(by, req.GetTopic(), req.GetTopicId())
	q.offset, q.linearizable = record.Offset(req.GetOffset()), req.GetLinearizable()
	return q, err
}

// ConsumeLog handles Log.Consume.
func (s *Service) ConsumeLog(ctx context.Context, in *call.Frame) (*call.Frame, error) {
	var req logv1.ConsumeRequest
	if err := in.Decode(&req); err != nil {
		return nil, err
	}
	q := s.logRead(call.CallerOf(ctx), &req)
	out, err := s.consumeOne(ctx, &q)
	return out, q.translateError(err)
}

// ConsumeTopic handles a Topics.Consume without a cursor.
func (s *Service) ConsumeTopic(ctx context.Context, req *logv1.TopicConsumeRequest) (*call.Frame, error) {
	q, err := s.topicRead(call.CallerOf(ctx), req)
	if err != nil {
		return nil, err
	}
	out, err := s.consumeOne(ctx, &q)
	return out, q.translateError(err)
}

func (s *Service) consumeOne(ctx context.Context, q *readCall) (*call.Frame, error) {
	by := q.by
	if err := by.Rates.CheckRead(by.Principal); err != nil {
		return nil, err
	}
	if _, err := q.open(ctx, 0, progress.LinearizableTimeout); err != nil {
		return nil, err
	}
	if err := q.awaitRecord(ctx, progress.DefaultWait, false); err != nil {
		return nil, err
	}
	var r Buffer
	defer r.Free() // the response is a copy
	if err := r.reserveBriefly(ctx, 1); err != nil {
		return nil, err
	}
	if err := by.Recheck(); err != nil {
		return nil, err
	}
	batches, err := awaitPack(ctx, q, func() ([]record.Batch, error) { return r.Read(s.Catalog, q.topic, q.offset, 1) })
	if err != nil {
		return nil, err
	}
	rec, _, err := record.Cut(batches[0].Records)
	if err != nil {
		return nil, err
	}
	by.Rates.ChargeRead(by.Principal, len(rec))
	b := make([]byte, 0, record.ConsumeResponseSize(len(rec), q.offset))
	return call.Response(record.AppendConsumeResponse(b, rec, q.offset)), nil
}

// StreamLog handles Log.ConsumeStream.
func (s *Service) StreamLog(stream grpc.ServerStream) error {
	var req logv1.ConsumeRequest
	if err := call.ReceiveRequest(stream, &req); err != nil {
		return err
	}
	return s.streamFrom(stream, s.logRead(call.CallerOf(stream.Context()), &req))
}

// StreamTopic handles a Topics.ConsumeStream without a cursor.
func (s *Service) StreamTopic(req *logv1.TopicConsumeRequest, stream grpc.ServerStream) error {
	q, err := s.topicRead(call.CallerOf(stream.Context()), req)
	if err != nil {
		return err
	}
	return s.streamFrom(stream, q)
}

// SendHeld sends the records from a held cursor on, each with its done token, until ctx ends. If retention overtakes
// the stream, it resumes at the lowest offset.
func (s *Service) SendHeld(ctx context.Context, snd *call.Sender, h *dispatch.Hold) (err error) {
	q := readCall{s: s, by: call.CallerOf(ctx), name: h.At.Topic, id: h.Topic.ID, topic: h.Topic, offset: h.At.Offset}
	done := h.At
	done.Offset -= record.Offset(h.Skipped)
	respond := responder{extra: record.MaxDone, encode: func(to, rec []byte, offset record.Offset) []byte {
		skipped := uint64(offset - done.Offset)
		done.Offset = offset + 1
		return record.AppendDone(record.AppendConsumeResponse(to, rec, offset), &done, skipped)
	}}
	hasChecks := false
	respond.beginBatch = func(appended int64) {
		if hasChecks = hasChecks || h.HasChecks(); hasChecks {
			done.Epoch = h.At.Epoch ^ record.CheckOf(appended)
		}
	}
	for err == nil && ctx.Err() == nil {
		err = s.sendNextRecords(ctx, snd, &q, respond)
		if e, ok := errors.AsType[*commitlog.OutOfRangeError](err); ok && uint64(q.offset) < e.Lowest {
			q.offset, err = record.Offset(e.Lowest), nil
		}
	}
	return q.translateError(err)
}

// streamFrom sends the records from q.offset on, until the stream ends.
func (s *Service) streamFrom(stream grpc.ServerStream, q readCall) error {
	return s.followTopic(stream, &q, 0, progress.DefaultWait, func(ctx context.Context, snd *call.Sender) error {
		return s.sendNextRecords(ctx, snd, &q, responder{encode: record.AppendConsumeResponse})
	})
}

// responder makes the ConsumeResponses of a stream.
type responder struct {
	encode func(to, rec []byte, offset record.Offset) []byte // appends a response with a copy of the record
	extra  int                                               // the most that encode adds to a plain response

	beginBatch func(appended int64) // gets the append time of the records that follow; may be nil
}

// sendNextRecords waits until the record at q.offset exists and the caller's rate limit allows a read. It sends some of
// the records from there on, and moves q.offset past them.
func (s *Service) sendNextRecords(ctx context.Context, snd *call.Sender, q *readCall, respond responder) error {
	if err := q.wait(ctx, q.offset); err != nil {
		return err
	}
	if _, err := q.by.Rates.WaitRead(ctx, q.by.Principal, 0); err != nil {
		return err
	}
	var r Buffer
	defer r.Free() // the responses hold copies
	if err := r.Reserve(ctx, consumeBytes); err != nil {
		return err
	}
	batches, err := awaitPack(ctx, q, func() ([]record.Batch, error) { return r.Read(s.Catalog, q.topic, q.offset, consumeBytes) })
	if err != nil {
		return err
	}
	q.by.Rates.ChargeStreamed(q.by.Principal, recordBytes(batches))
	r.memory.Set(max(r.size, recordBytes(batches))) // what a slow reader makes the stream hold
	return sendRecords(ctx, snd, batches, &q.offset, respond)
}

// sendRecords sends the records of batches in bursts, and moves *next past each burst.
func sendRecords(ctx context.Context, snd *call.Sender, batches []record.Batch, next *record.Offset, respond responder) error {
	gathered := burst.Builder{Account: membudget.From(ctx)}
	flush := func() error {
		count := gathered.Count()
		if err := gathered.Flush(ctx, snd.Send); err != nil {
			return err
		}
		*next += record.Offset(count)
		return context.Cause(ctx)
	}
	for _, b := range batches {
		if respond.beginBatch != nil {
			respond.beginBatch(b.Timestamp)
		}
		for off, records := b.First, b.Records; off < b.Next(); off++ {
			rec, rest, err := record.Cut(records)
			if err != nil {
				return cmp.Or(flush(), err)
			}
			size := record.ConsumeResponseSize(len(rec), off) + respond.extra
			if !gathered.HasRoomFor(size) {
				if err := flush(); err != nil {
					return err
				}
			}
			gathered.Add(size, func(to []byte) []byte { return respond.encode(to, rec, off) })
			records = rest
		}
	}
	return flush()
}
