package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/authtoken"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// renewingWriter continues on a new stream when the token of its stream has expired. The server has then acknowledged
// every record that it has taken, so sending the others again neither repeats nor reorders one.
//
// It keeps a copy of each record in flight. Its user must bound their number, and must call receive all the while.
type renewingWriter struct {
	ctx   context.Context //nolint:containedctx // of the Producer, whose streams all end with it
	topic *Topic

	// sending is held for each use of the sending side. A renewal holds it until it has sent the old records.
	sending sync.Mutex
	spaceIn recordWriter // the writer that the last awaitSpace has asked; only the sender uses it

	mu       sync.Mutex
	current  recordWriter // guarded by mu; only receive replaces it
	unacked  [][]byte     // the encoded records without an acknowledgement, oldest first; guarded by mu
	isClosed bool         // no more records follow; guarded by mu
}

// openRenewingWriter is openWriter for a stream that outlasts its token. It keeps no copies if the token cannot expire.
func (t *Topic) openRenewingWriter(ctx context.Context) (recordWriter, error) {
	first, err := t.openWriter(ctx)
	if err != nil || !first.canExpire() {
		return first, err
	}
	return &renewingWriter{ctx: ctx, topic: t, current: first}, nil
}

func (w *renewingWriter) writer() recordWriter {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.current
}

func (w *renewingWriter) serverWaits() bool { return w.writer().serverWaits() }

func (*renewingWriter) canExpire() bool { return false }

func (w *renewingWriter) awaitSpace(ctx context.Context, size int) error {
	w.spaceIn = w.writer()
	// During a renewal, the new writer's signal is for resend. Taking it here could leave resend waiting for ever.
	if !w.sending.TryLock() {
		w.spaceIn = nil
		return nil
	}
	defer w.sending.Unlock()
	return w.spaceIn.awaitSpace(ctx, size)
}

func (w *renewingWriter) send(r *logv1.Record, size int) error {
	encoded, encodeErr := proto.MarshalOptions{UseCachedSize: true}.Marshal(r)
	w.sending.Lock()
	defer w.sending.Unlock()
	current := w.writer()
	if current != w.spaceIn {
		if err := current.awaitSpace(w.ctx, size); err != nil {
			return err
		}
	}
	w.mu.Lock()
	if encodeErr == nil {
		w.unacked = append(w.unacked, encoded)
	} else {
		w.isClosed = true // the record ends the stream, and must end a renewed one too
	}
	w.mu.Unlock()
	err := current.send(r, size)
	if errors.Is(err, io.EOF) && encodeErr == nil {
		return nil // the stream has ended, and receive either sends the record again or reports why
	}
	return err
}

func (w *renewingWriter) closeSend() error {
	w.mu.Lock()
	w.isClosed = true
	current := w.current
	w.mu.Unlock()
	// Waiting here would ignore the context of Producer.Close.
	go func() { // ends once the renewal in flight has sent its records, or the stream has ended
		w.sending.Lock()
		defer w.sending.Unlock()
		_ = current.closeSend() // receive reports a broken stream
	}()
	return nil
}

func (w *renewingWriter) receive() (*acknowledgement, error) {
	for {
		ack, err := w.writer().receive()
		if err == nil {
			w.forget(ack.count)
			return ack, nil
		}
		if !authtoken.IsExpired(err) {
			return nil, err
		}
		if err := w.renew(); err != nil {
			return nil, err
		}
	}
}

func (w *renewingWriter) forget(count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	count = min(count, len(w.unacked)) // the Producer reports a surplus acknowledgement
	clear(w.unacked[:count])
	w.unacked = w.unacked[count:]
}

// renew opens the next stream, and begins to send the unacknowledged records on it.
func (w *renewingWriter) renew() error {
	w.sending.Lock()
	next, err := w.topic.openWriter(w.ctx)
	if err != nil {
		w.sending.Unlock()
		return err
	}
	w.mu.Lock()
	w.current = next
	records := slices.Clone(w.unacked)
	wasClosed := w.isClosed // a later closeSend finds the new writer itself
	w.mu.Unlock()
	// The server stops reading if nobody receives its acknowledgements meanwhile.
	go func() { // ends with the stream at the latest
		defer w.sending.Unlock()
		w.resend(next, records, wasClosed)
	}()
	return nil
}

// resend sends encoded records. It stops at a failure, whose reason receive returns.
func (w *renewingWriter) resend(to recordWriter, records [][]byte, closes bool) {
	for _, encoded := range records {
		r := new(logv1.Record)
		r.ProtoReflect().SetUnknown(encoded) // protobuf writes unknown fields as they are
		size := proto.Size(r)
		if to.awaitSpace(w.ctx, size) != nil || to.send(r, size) != nil {
			return
		}
	}
	if closes {
		_ = to.closeSend()
	}
}
