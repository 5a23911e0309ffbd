package client

import (
	"context"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// ProduceStream is the bare stream below a Producer, for a program that needs the offset of each
// record. One goroutine may send while another receives.
type ProduceStream struct {
	topic  *Topic
	stream grpc.ClientStream
}

// ProduceStream opens a stream that lives until ctx ends or Recv returns an error.
func (t *Topic) ProduceStream(ctx context.Context) (_ *ProduceStream, err error) {
	s := &ProduceStream{topic: t}
	if t.named {
		s.stream, err = t.client.topics.ProduceStream(ctx)
	} else {
		s.stream, err = t.client.log.ProduceStream(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Send hands a record to the stream. If it fails, Recv returns the reason.
func (s *ProduceStream) Send(record *logv1.Record) error {
	if !s.topic.named {
		return s.stream.SendMsg(&logv1.ProduceRequest{Record: record})
	}
	return s.stream.SendMsg(&logv1.TopicProduceRequest{Topic: s.topic.name, Record: record})
}

// CloseSend tells the server that no more records follow.
func (s *ProduceStream) CloseSend() error { return s.stream.CloseSend() }

// Recv waits for the next acknowledgement and returns its offset, or io.EOF at the end of the stream.
func (s *ProduceStream) Recv() (uint64, error) {
	at, err := s.RecvLocation()
	return at.Offset, err
}

// RecvLocation is like Recv, but also returns the record's partition.
func (s *ProduceStream) RecvLocation() (Location, error) {
	var res logv1.ProduceResponse
	err := s.stream.RecvMsg(&res)
	return Location{res.Partition, res.GetOffset()}, err
}
