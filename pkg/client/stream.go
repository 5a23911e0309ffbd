package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// ProduceStream is the bare stream below a Producer, for a program that needs the offset of each
// record. One goroutine may send while another receives. Records that are sent in quick succession
// share a message, if the server allows that. After its token has expired, the stream ends with DRAINING at its next
// record. The records without an acknowledgement are then not in the log.
type ProduceStream struct {
	writer   recordWriter
	last     *acknowledgement
	returned int // how many of the locations in last RecvLocation has returned
}

// recordWriter is one of the two protocols of a ProduceStream.
type recordWriter interface {
	// serverWaits reports whether the server has promised to slow the stream down, and not to refuse it, when it is busy.
	serverWaits() bool
	// canExpire reports whether the stream may end because its token expires.
	canExpire() bool
	// awaitSpace waits until the writer can take a record of that encoded size. It fails only if ctx ends.
	awaitSpace(ctx context.Context, size int) error
	// send takes a record after awaitSpace. size is the result of proto.Size.
	send(r *logv1.Record, size int) error
	closeSend() error
	receive() (*acknowledgement, error)
}

// acknowledgement tells where the records of one message are.
type acknowledgement struct {
	count  int
	first  Location
	placed []record.Location // for each record; nil: they follow the first
}

func (a *acknowledgement) location(i int) Location {
	if a.placed != nil {
		return Location{&a.placed[i].Partition, uint64(a.placed[i].Offset)}
	}
	return Location{a.first.Partition, a.first.Offset + uint64(i)}
}

// ProduceStream opens a stream that lives until ctx ends or Recv returns an error.
func (t *Topic) ProduceStream(ctx context.Context) (*ProduceStream, error) {
	writer, err := t.openWriter(ctx)
	if err != nil {
		return nil, err
	}
	return &ProduceStream{writer: writer, last: new(acknowledgement)}, nil
}

// Send hands a record to the stream. If it fails, Recv returns the reason.
func (s *ProduceStream) Send(record *logv1.Record) error {
	size := proto.Size(record)
	if err := s.writer.awaitSpace(context.Background(), size); err != nil { // the stream's end also ends the wait
		return err
	}
	return s.writer.send(record, size)
}

// CloseSend tells the server that no more records follow.
func (s *ProduceStream) CloseSend() error { return s.writer.closeSend() }

// Recv waits for the next acknowledgement and returns its offset, or io.EOF at the end of the stream.
func (s *ProduceStream) Recv() (uint64, error) {
	at, err := s.RecvLocation()
	return at.Offset, err
}

// RecvLocation is like Recv, but also returns the record's partition.
func (s *ProduceStream) RecvLocation() (Location, error) {
	if s.returned == s.last.count {
		next, err := s.writer.receive()
		if err != nil {
			return Location{}, err
		}
		s.last = next
		s.returned = 0
	}
	at := s.last.location(s.returned)
	s.returned++
	return at, nil
}

// singleWriter sends each record in a message of its own, which every server accepts.
type singleWriter struct {
	topic  *Topic
	stream grpc.ClientStream
}

func (t *Topic) openSingleWriter(ctx context.Context) (w singleWriter, err error) {
	w.topic = t
	if t.named {
		w.stream, err = t.client.topics.ProduceStream(ctx)
	} else {
		w.stream, err = t.client.log.ProduceStream(ctx)
	}
	return w, err
}

func (singleWriter) serverWaits() bool { return false }

// canExpire cannot know, since the header may come late. A token needs an option of Dial, though.
func (w singleWriter) canExpire() bool { return w.topic.client.hasOptions }

// awaitSpace does not wait, since gRPC tells of its flow control only by blocking a send.
func (singleWriter) awaitSpace(context.Context, int) error { return nil }

func (w singleWriter) send(r *logv1.Record, _ int) error {
	if !w.topic.named {
		return w.stream.SendMsg(&logv1.ProduceRequest{Record: r})
	}
	return w.stream.SendMsg(&logv1.TopicProduceRequest{Topic: w.topic.name, Record: r})
}

func (w singleWriter) closeSend() error { return w.stream.CloseSend() }

func (w singleWriter) receive() (*acknowledgement, error) {
	var res logv1.ProduceResponse
	if err := w.stream.RecvMsg(&res); err != nil {
		return nil, err
	}
	return &acknowledgement{count: 1, first: Location{res.Partition, res.GetOffset()}}, nil
}
