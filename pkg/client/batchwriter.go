package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/authtoken"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxGatheredBytes keeps a message with its topic below 32 KiB. For a larger one, gRPC clears a buffer of 1 MiB.
	maxGatheredBytes = 31 << 10
	// maxGatheredRecords leaves space in a batch for the headers that an append-only topic adds.
	maxGatheredRecords = 1024
	// headerTimeout ends the wait behind a reverse proxy that holds a header back until the first response.
	headerTimeout = 2 * time.Second
	// lateHeaderPause is how long new streams then fall back at once.
	lateHeaderPause = time.Minute

	fieldOfTopicRecords = 2 // TopicRecords.records
)

var errNotSentButAcked = errors.New("the server acknowledged a record that was not sent")

// batchWriter sends records with ProduceBatchStream. No record waits for a timer: a message has those that arrived while
// the previous one was sent.
type batchWriter struct {
	topic   string
	stream  logv1.Topics_ProduceBatchStreamClient
	cancel  context.CancelFunc
	wake    chan struct{} // one token: run has work
	taken   chan struct{} // one token: run has taken the gathered records, or no more are accepted
	expires bool          // see canExpire

	spare []byte // the previous message's buffer; only run uses it

	mu        sync.Mutex
	gathered  []byte // the next message's records, as fields; guarded by mu
	count     int    // of those records; guarded by mu
	largest   int    // the size of the largest record so far; guarded by mu
	inFlight  []int  // the counts of the messages without a response, oldest first; guarded by mu
	closed    bool   // send takes no more records; guarded by mu
	encodeErr error  // ends the stream after the earlier records; guarded by mu
}

// openWriter uses ProduceBatchStream if the server's header confirms it. Nothing is sent before, so any failure can fall
// back to ProduceStream. That also works behind a reverse proxy that holds headers back.
func (t *Topic) openWriter(ctx context.Context) (recordWriter, error) {
	if late := t.client.lateHeader.Load(); late != nil && time.Since(*late) < lateHeaderPause {
		return t.openSingleWriter(ctx)
	}
	streamCtx, cancel := context.WithCancel(ctx)
	stream, err := t.client.topics.ProduceBatchStream(streamCtx)
	if err != nil {
		cancel()
		return nil, err
	}
	patience := headerTimeout
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/4)
	}
	timeout := time.AfterFunc(patience, cancel)
	header, _ := stream.Header()
	isInTime := timeout.Stop()
	if !isInTime {
		t.client.lateHeader.Store(new(time.Now()))
	}
	logTopic := header.Get(record.MetadataLogTopic)
	if !isInTime || len(logTopic) == 0 {
		cancel()
		return t.openSingleWriter(ctx)
	}
	w := &batchWriter{
		topic: logTopic[0], stream: stream, cancel: cancel, wake: make(chan struct{}, 1), taken: make(chan struct{}, 1),
		expires: len(header.Get(authtoken.MetadataExpires)) > 0,
	}
	if t.named {
		w.topic = t.name
	}
	go w.run(stream.Context()) // ends with the stream
	return w, nil
}

func (*batchWriter) serverWaits() bool { return true }

func (w *batchWriter) canExpire() bool { return w.expires }

// run sends all messages, so no caller blocks in gRPC's flow control, where its context could not end the wait.
func (w *batchWriter) run(ctx context.Context) {
	defer w.stopAccepting()
	for wait.For(ctx, w.wake) == nil {
		if isLast := w.flush(); isLast {
			_ = w.stream.CloseSend() // receive reports a broken stream
			return
		}
	}
}

func (w *batchWriter) awaitSpace(ctx context.Context, size int) error {
	for w.needsNewMessage(size) {
		if wait.For(ctx, w.taken) != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

func (w *batchWriter) needsNewMessage(size int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count == 0 || w.closed {
		return false
	}
	// A message is refused whole. So a record that may be the first above the server's size limit begins one, and
	// the error belongs to the oldest record without an acknowledgement.
	return size > w.largest || len(w.gathered)+size > maxGatheredBytes || w.count == maxGatheredRecords
}

// send adds a record to the next message.
func (w *batchWriter) send(r *logv1.Record, size int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return io.EOF
	}
	if w.count == 0 {
		wait.Wake(w.wake)
	}
	buf := protowire.AppendTag(w.gathered, fieldOfTopicRecords, protowire.BytesType)
	buf = protowire.AppendVarint(buf, uint64(size))
	buf, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(buf, r)
	if err != nil {
		w.encodeErr = apierr.Invalid{Field: "record", Why: err.Error()}
		w.closed = true
		return w.encodeErr
	}
	w.gathered = buf
	w.count++
	w.largest = max(w.largest, size)
	return nil
}

// flush sends the gathered records, and returns whether no more can follow.
func (w *batchWriter) flush() (isLast bool) {
	records, isLast := w.takeGathered()
	if records == nil {
		return isLast
	}
	// The records are encoded already, since the caller may reuse them. Protobuf writes unknown fields as they are.
	message := &logv1.TopicRecords{Topic: w.topic}
	message.ProtoReflect().SetUnknown(records)
	if err := w.stream.Send(message); err != nil {
		w.stopAccepting() // receive returns the reason
	}
	w.spare = records
	return isLast
}

// takeGathered counts the gathered records as in flight, and returns them or nil.
func (w *batchWriter) takeGathered() (records []byte, isLast bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.count == 0 {
		return nil, w.closed
	}
	records = w.gathered
	w.inFlight = append(w.inFlight, w.count)
	w.gathered = w.spare[:0]
	w.count = 0
	wait.Wake(w.taken)
	return records, w.closed
}

func (w *batchWriter) stopAccepting() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	wait.Wake(w.wake)
	wait.Wake(w.taken)
}

func (w *batchWriter) closeSend() error {
	w.stopAccepting()
	return nil
}

func (w *batchWriter) receive() (*acknowledgement, error) {
	ack, err := w.nextAcknowledgement()
	if err != nil {
		w.stopAccepting()
		w.cancel()
	}
	return ack, err
}

func (w *batchWriter) nextAcknowledgement() (*acknowledgement, error) {
	res, err := w.stream.Recv()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case errors.Is(err, io.EOF) && w.encodeErr != nil:
		return nil, w.encodeErr
	case err != nil:
		return nil, err
	case len(w.inFlight) == 0 || len(res.GetOffsets()) != 1:
		return nil, errNotSentButAcked
	}
	ack := &acknowledgement{count: w.inFlight[0], first: Location{Offset: res.GetOffsets()[0]}}
	w.inFlight = w.inFlight[1:]
	ack.placed, err = placement.Locations(res.GetPlacements(), 0, ack.count)
	return ack, err
}
