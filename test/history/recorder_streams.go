package history

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// NewStream opens a stream.
func (c *Conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.cc.NewStream(ctx, desc, method, opts...)
	if err != nil {
		return nil, err
	}
	switch method {
	case logv1.Log_ConsumeStream_FullMethodName, logv1.Topics_ConsumeStream_FullMethodName:
		return &consumeStream{ClientStream: s, began: c.r.now(), open: noEvent, c: c, stream: c.r.streams.Add(1)}, nil
	case logv1.Log_ProduceStream_FullMethodName, logv1.Topics_ProduceStream_FullMethodName, logv1.Topics_ProduceBatchStream_FullMethodName:
		return &produceStream{ClientStream: s, c: c, stream: c.r.streams.Add(1)}, nil
	}
	return s, nil
}

// consumeStream records a ConsumeStream. The client sends on it once, before it receives anything.
type consumeStream struct {
	grpc.ClientStream
	c      *Conn
	stream int32
	open   int // index of the Open event; noEvent for a stream with a cursor
	began  int64
	topic  string
}

func (s *consumeStream) SendMsg(m any) error {
	if e, ok := s.c.r.requestEvent(m); ok {
		s.topic = e.Topic
		s.open = s.c.begin(Event{Op: Open, Stream: s.stream, Asked: e.Asked, Topic: e.Topic})
	}
	return s.ClientStream.SendMsg(m)
}

func (s *consumeStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	at := s.c.r.now()
	if err != nil {
		if s.open != noEvent {
			s.c.end(s.open, at, func(e *Event) { e.setError(err) })
		}
		return err
	}
	resp, ok := m.(*logv1.ConsumeResponse)
	if !ok {
		return nil
	}
	records, tokens := resp.GetRecords(), resp.GetDoneTokens()
	if len(records) == 0 {
		records, tokens = []*logv1.Record{resp.GetRecord()}, []string{resp.GetDone()}
	}
	if s.open == noEvent {
		return s.recordTakes(records, tokens)
	}
	for _, rec := range records {
		e := Event{Op: Deliver, Outcome: OK, Stream: s.stream, Start: at, End: at, Topic: s.topic}
		e.setRecord(rec)
		s.c.add(e)
	}
	return nil
}

func (s *consumeStream) recordTakes(records []*logv1.Record, tokens []string) error {
	if len(tokens) != len(records) {
		return fmt.Errorf("the answer has %d tokens for %d records", len(tokens), len(records))
	}
	for i, rec := range records {
		s.c.recordTake(s.began, s.stream, tokens[i], rec, nil)
	}
	return nil
}

// produceStream records a ProduceStream or a ProduceBatchStream. One goroutine sends on it while another receives.
type produceStream struct {
	grpc.ClientStream
	c      *Conn
	stream int32

	mu      sync.Mutex
	pending [][]int // for each message without an answer, oldest first, the indexes of its events; guarded by mu
}

func (s *produceStream) SendMsg(m any) error {
	if part, ok := m.(*logv1.TopicRecords); ok {
		received, err := asReceived(part)
		if err != nil {
			return err
		}
		s.beginMessage(s.c.r.partEvents(received, s.c.r.batches.Add(1))...)
	} else if e, ok := s.c.r.requestEvent(m); ok {
		s.beginMessage(e)
	}
	return s.ClientStream.SendMsg(m)
}

// asReceived returns a message as the server decodes it. The Go client passes its records as unknown fields.
func asReceived(part *logv1.TopicRecords) (*logv1.TopicRecords, error) {
	encoded, err := proto.Marshal(part)
	if err != nil {
		return nil, err
	}
	received := &logv1.TopicRecords{}
	return received, proto.Unmarshal(encoded, received)
}

func (s *produceStream) beginMessage(events ...Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	indexes := make([]int, len(events))
	for n, e := range events {
		e.Stream = s.stream
		indexes[n] = s.c.begin(e)
	}
	s.pending = append(s.pending, indexes)
}

// RecvMsg matches answers to the sent messages, in order. An error applies to all records of the first message without an
// answer. The outcome of later records stays unknown.
func (s *produceStream) RecvMsg(m any) error {
	first, err := s.receiveOffset(m)
	at := s.c.r.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending) == 0 {
		return err
	}
	events := s.pending[0]
	s.pending = s.pending[1:]
	if err != nil {
		s.pending = nil
		for _, i := range events {
			s.c.fail(i, at, err)
		}
		return err
	}
	for n, i := range events {
		s.c.end(i, at, func(e *Event) { e.Outcome, e.Offset = OK, first+uint64(n) })
	}
	return nil
}

// receiveOffset receives a response into m, and returns the offset of the first record that it acknowledges.
func (s *produceStream) receiveOffset(m any) (uint64, error) {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return 0, err
	}
	if resp, ok := m.(*logv1.ProduceResponse); ok {
		return resp.GetOffset(), nil
	}
	offsets := m.(*logv1.ProduceBatchResponse).GetOffsets()
	if len(offsets) != 1 {
		return 0, fmt.Errorf("the answer has %d offsets for one message", len(offsets))
	}
	return offsets[0], nil
}
