package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

// consumeBytes is how much a ConsumeStream reads at a time.
const consumeBytes = 256 << 10

// consumeParser returns the read that a client's request asks for.
type consumeParser func(by caller, in []byte) (reading, error)

// logRead parses a ConsumeRequest.
func (s *Server) logRead(by caller, in []byte) (reading, error) {
	var req logv1.ConsumeRequest
	if err := proto.Unmarshal(in, &req); err != nil {
		return reading{}, malformed("", err)
	}
	q := s.readDefault(by)
	q.offset, q.linear = record.Offset(req.GetOffset()), req.GetLinearizable()
	return q, nil
}

// topicRead parses a TopicConsumeRequest.
func (s *Server) topicRead(by caller, in []byte) (reading, error) {
	var req logv1.TopicConsumeRequest
	if err := proto.Unmarshal(in, &req); err != nil {
		return reading{}, malformed("", err)
	}
	q, err := s.readTopic(by, req.GetTopic(), req.GetTopicId())
	q.offset, q.linear = record.Offset(req.GetOffset()), req.GetLinearizable()
	return q, err
}

// consume returns the handler of Log.Consume or Topics.Consume.
func (s *Server) consume(parse consumeParser) frameHandler {
	return func(ctx context.Context, in []byte) (*frame, error) {
		q, err := parse(callerOf(ctx), in)
		if err != nil {
			return nil, err
		}
		out, err := s.consumeOne(ctx, &q)
		return out, q.explain(err)
	}
}

func (s *Server) consumeOne(ctx context.Context, q *reading) (*frame, error) {
	by := q.by
	if err := by.rates.MayRead(by.principal); err != nil {
		return nil, err
	}
	if _, err := q.open(ctx, 0, linearWait); err != nil {
		return nil, err
	}
	if err := q.find(ctx, defaultWait, false); err != nil {
		return nil, err
	}
	if err := s.still(by); err != nil {
		return nil, err
	}
	var r room
	defer r.free() // the response is a copy
	batches, err := s.read(q.topic, q.offset, 1, &r)
	if err != nil {
		return nil, err
	}
	rec, _, err := record.Cut(batches[0].Records)
	if err != nil {
		return nil, err
	}
	by.rates.HasRead(by.principal, len(rec))
	return consumeResponse(rec, q.offset), nil
}

// consumeStream returns the handler of Log.ConsumeStream or Topics.ConsumeStream.
func (s *Server) consumeStream(parse consumeParser) streamHandler {
	return func(stream grpc.ServerStream) error {
		in := new(frame)
		if err := stream.RecvMsg(in); err != nil {
			return err
		}
		q, err := parse(callerOf(stream.Context()), in.in)
		if err != nil {
			return err
		}
		return s.follow(stream, &q, 0, defaultWait, func(ctx context.Context, snd *sender) error {
			if err := q.wait(ctx, q.offset); err != nil {
				return err
			}
			if _, err := q.by.rates.WaitRead(ctx, q.by.principal, 0); err != nil {
				return err
			}
			return s.sendSome(ctx, snd, &q)
		})
	}
}

// sendSome sends some of the records from q.offset on, which exists, and moves q.offset behind them.
func (s *Server) sendSome(ctx context.Context, snd *sender, q *reading) error {
	var r room
	defer r.free() // what is sent is a copy
	batches, err := s.read(q.topic, q.offset, consumeBytes, &r)
	if err != nil {
		return err
	}
	q.by.rates.HasRead(q.by.principal, size(batches))
	for _, b := range batches {
		if err := sendRecords(ctx, snd, b); err != nil {
			return err
		}
		q.offset = b.Next()
	}
	return nil
}

func sendRecords(ctx context.Context, snd *sender, b record.Batch) error {
	for off, records := b.First, b.Records; off < b.Next(); off++ {
		rec, rest, err := record.Cut(records)
		if err != nil {
			return err
		}
		if err := snd.send(consumeResponse(rec, off)); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		records = rest
	}
	return nil
}
