package server

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/internal/rpc/burst"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

// consumeBytes is how much a ConsumeStream reads at a time.
const consumeBytes = 256 << 10

// logRead returns the read that a request asks for.
func (s *Server) logRead(by caller, req *logv1.ConsumeRequest) readCall {
	q := s.readDefault(by)
	q.offset, q.linearizable = record.Offset(req.GetOffset()), req.GetLinearizable()
	return q
}

// topicRead returns the read that a request without a cursor asks for.
func (s *Server) topicRead(by caller, req *logv1.TopicConsumeRequest) (readCall, error) {
	if err := record.CheckCursorFields(req, false); err != nil {
		return readCall{}, err
	}
	q, err := s.readTopic(by, req.GetTopic(), req.GetTopicId())
	q.offset, q.linearizable = record.Offset(req.GetOffset()), req.GetLinearizable()
	return q, err
}

// consumeLog answers Log.Consume.
func (s *Server) consumeLog(ctx context.Context, in *frame) (*frame, error) {
	var req logv1.ConsumeRequest
	if err := in.decode(&req); err != nil {
		return nil, err
	}
	q := s.logRead(callerOf(ctx), &req)
	out, err := s.consumeOne(ctx, &q)
	return out, q.translateError(err)
}

// consumeTopic answers Topics.Consume.
func (s *Server) consumeTopic(ctx context.Context, in *frame) (*frame, error) {
	var req logv1.TopicConsumeRequest
	if err := in.decode(&req); err != nil {
		return nil, err
	}
	if req.GetCursor() != "" {
		in.longPoll = req.GetWaitMs() > 0
		return s.consumeCursor(ctx, &req)
	}
	q, err := s.topicRead(callerOf(ctx), &req)
	if err != nil {
		return nil, err
	}
	out, err := s.consumeOne(ctx, &q)
	return out, q.translateError(err)
}

func (s *Server) consumeOne(ctx context.Context, q *readCall) (*frame, error) {
	by := q.by
	if err := by.rates.CheckRead(by.principal); err != nil {
		return nil, err
	}
	if _, err := q.open(ctx, 0, linearizableTimeout); err != nil {
		return nil, err
	}
	if err := q.awaitRecord(ctx, defaultWait, false); err != nil {
		return nil, err
	}
	var r readBuffer
	defer r.free() // the response is a copy
	if err := r.reserveBriefly(ctx, 1); err != nil {
		return nil, err
	}
	if err := s.recheckGrant(by); err != nil {
		return nil, err
	}
	batches, err := s.read(q.topic, q.offset, 1, &r)
	if err != nil {
		return nil, err
	}
	rec, _, err := record.Cut(batches[0].Records)
	if err != nil {
		return nil, err
	}
	by.rates.ChargeRead(by.principal, len(rec))
	return consumeResponse(rec, q.offset), nil
}

// streamLog answers Log.ConsumeStream.
func (s *Server) streamLog(stream grpc.ServerStream) error {
	var req logv1.ConsumeRequest
	if err := receiveRequest(stream, &req); err != nil {
		return err
	}
	return s.streamFrom(stream, s.logRead(callerOf(stream.Context()), &req))
}

// streamTopic answers Topics.ConsumeStream.
func (s *Server) streamTopic(stream grpc.ServerStream) error {
	var req logv1.TopicConsumeRequest
	if err := receiveRequest(stream, &req); err != nil {
		return err
	}
	if req.GetCursor() != "" {
		return s.streamCursor(stream, &req)
	}
	q, err := s.topicRead(callerOf(stream.Context()), &req)
	if err != nil {
		return err
	}
	return s.streamFrom(stream, q)
}

// streamFrom sends the records from q.offset on, until the stream ends.
func (s *Server) streamFrom(stream grpc.ServerStream, q readCall) error {
	return s.followTopic(stream, &q, 0, defaultWait, func(ctx context.Context, snd *sender) error {
		return s.sendNextRecords(ctx, snd, &q, responder{encode: record.AppendConsumeResponse})
	})
}

// responder makes the ConsumeResponses of a stream.
type responder struct {
	encode func(to, rec []byte, offset record.Offset) []byte // appends a response with a copy of the record
	extra  int                                               // the most that encode adds to a plain response
}

// sendNextRecords waits until the record at q.offset exists and the caller's rate limit allows a read. It sends some of
// the records from there on, and moves q.offset past them.
func (s *Server) sendNextRecords(ctx context.Context, snd *sender, q *readCall, respond responder) error {
	if err := q.wait(ctx, q.offset); err != nil {
		return err
	}
	if _, err := q.by.rates.WaitRead(ctx, q.by.principal, 0); err != nil {
		return err
	}
	var r readBuffer
	defer r.free() // the responses hold copies
	if err := r.reserve(ctx, consumeBytes); err != nil {
		return err
	}
	batches, err := s.read(q.topic, q.offset, consumeBytes, &r)
	if err != nil {
		return err
	}
	q.by.rates.ChargeStreamed(q.by.principal, recordBytes(batches))
	r.memory.Set(max(r.size, recordBytes(batches))) // what a slow reader makes the stream hold
	return sendRecords(ctx, snd, batches, &q.offset, respond)
}

// sendRecords sends the records of batches in bursts, and moves *next past each burst.
func sendRecords(ctx context.Context, snd *sender, batches []record.Batch, next *record.Offset, respond responder) error {
	gathered := burst.Builder{Account: membudget.From(ctx)}
	flush := func() error {
		count := gathered.Count()
		if err := gathered.Flush(ctx, snd.send); err != nil {
			return err
		}
		*next += record.Offset(count)
		return context.Cause(ctx)
	}
	for _, b := range batches {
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
