// Package ingest translates a Kafka record batch to logd's records, from bytes to bytes. It allocates nothing for a
// record, and reserves every buffer from the caller's memory budget before it fills it (KF9).
package ingest

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
)

// Limits are sizes after translation.
type Limits struct {
	Batch  int // counts record.Overhead for each record; at most record.MaxKafkaBatch
	Record int // for any topic; the leader applies the topic's own limit
}

// CheckPayload refuses a batch by the size of what follows its header, so that it need not be read into memory.
func (l Limits) CheckPayload(size int) error {
	// A codec enlarges random bytes a little.
	if size > l.Batch+l.Batch/64 {
		return l.batchTooLarge()
	}
	return nil
}

func (l Limits) batchTooLarge() error {
	return kafkaerr.New(kerr.MessageTooLarge, "the uncompressed batch exceeds the limit of %d bytes (kafka.max_batch_size), counting about 30 more for each record; send smaller batches", l.Batch)
}

// recordTooLarge refuses a batch for its record at an index. kafkaerr.FieldFirstRecord says why the first gets another code.
func (l Limits) recordTooLarge(h *Header, index int32, size int) error {
	code := kerr.MessageTooLarge
	if index == 0 && h.Count() > 1 {
		code = kerr.RecordListTooLarge
	}
	return kafkaerr.New(code, "record %d has %d bytes, the limit is %d; its whole batch is refused, so make it smaller, and send any others again", index, size, l.Record)
}

// Batch is a translated batch.
type Batch struct {
	Parts  []record.Part         // one group, still without its topic and producer
	Buffer mem.Buffer            // the records of all parts, in order
	Memory membudget.Reservation // covers Buffer
}

const (
	// recordGrowth is about how much a record with a key and a header grows in translation.
	recordGrowth = 12
	// minRecordBytes is the size of an empty record in Kafka's format.
	minRecordBytes = 7
	// maxGuessBytes is the largest buffer that is taken before the records are measured. A wrong guess then leaves no
	// garbage, since the buffer returns to its pool.
	maxGuessBytes = 2 << 20
)

// errNoSpace means that an attempt needs more memory than it had.
var errNoSpace = errors.New("the buffer is too small")

// translation is the state of Translate between its attempts.
type translation struct {
	header  *Header
	payload []byte
	limits  Limits
	memory  membudget.Reservation

	plainBytes  int // the size of the buffer for decompression
	outputBytes int // the size of the translated records; a guess unless isMeasured is set
	isMeasured  bool
}

// Translate checks and translates a batch. It waits for membudget.Expansion, from the account of ctx. The caller frees
// the result's buffer, and releases its memory. The result does not refer to payload.
func Translate(ctx context.Context, h *Header, payload []byte, limits Limits) (Batch, error) {
	if err := h.check(payload); err != nil {
		return Batch{}, err
	}
	t := translation{header: h, payload: payload, limits: limits, memory: membudget.From(ctx).Reserve(membudget.Expansion)}
	translate := t.compressed
	if h.codec() == codecNone {
		translate = t.uncompressed
	}
	b, err := translate(ctx)
	if err != nil {
		t.memory.Release()
		return Batch{}, err
	}
	t.memory.Set(bufferBytes(t.outputBytes))
	b.Memory = t.memory
	return b, nil
}

func (t *translation) uncompressed(ctx context.Context) (Batch, error) {
	if err := t.planOutput(t.payload); err != nil {
		return Batch{}, err
	}
	for {
		if err := t.memory.WaitBriefly(ctx, bufferBytes(t.outputBytes)); err != nil {
			return Batch{}, err
		}
		b, err := t.writeOutput(t.payload)
		if !errors.Is(err, errNoSpace) {
			return b, err
		}
	}
}

// compressed starts again whenever its memory proves too small. Translations that kept a buffer while they waited for
// more could wait for each other.
func (t *translation) compressed(ctx context.Context) (Batch, error) {
	t.expect(t.header.codec().guessSize(t.payload))
	for {
		if err := t.memory.WaitBriefly(ctx, t.neededBytes()); err != nil {
			return Batch{}, err
		}
		b, err := t.attempt()
		if !errors.Is(err, errNoSpace) {
			return b, err
		}
	}
}

// expect prepares the next attempt for records that decompress to the given size. A record counts for more after
// translation than before, so the batch's limit also bounds the decompression.
func (t *translation) expect(size int) {
	t.plainBytes = min(bufferBytes(size), t.limits.Batch)
	t.outputBytes = t.plainBytes
}

func (t *translation) neededBytes() int {
	return decoderBytes + bufferBytes(t.plainBytes) + bufferBytes(t.outputBytes)
}

// attempt translates a compressed batch without waiting. Before it returns errNoSpace, it raises neededBytes.
func (t *translation) attempt() (Batch, error) {
	buf := buffers.Pool.Get(t.plainBytes)
	defer buffers.Pool.Put(buf)
	plain, err := t.header.codec().decompress((*buf)[:t.plainBytes:t.plainBytes], t.payload)
	switch {
	case errors.Is(err, errNoSpace) && t.plainBytes == t.limits.Batch:
		return Batch{}, t.limits.batchTooLarge()
	case errors.Is(err, errNoSpace):
		t.expect(4 * t.plainBytes)
		return Batch{}, errNoSpace
	case err != nil:
		// The checksum was right. After CORRUPT_MESSAGE, the client would send the same bytes again.
		return Batch{}, invalid("the batch cannot be decompressed: %v", err)
	}
	if err := t.planOutput(plain); err != nil {
		return Batch{}, err
	}
	for t.memory.Try(t.neededBytes()) {
		b, err := t.writeOutput(plain)
		if !errors.Is(err, errNoSpace) {
			return b, err
		}
	}
	return Batch{}, errNoSpace
}

// planOutput sets outputBytes. A guess saves a pass over the records.
func (t *translation) planOutput(plain []byte) (err error) {
	if t.isMeasured {
		return nil
	}
	count := min(int(t.header.Count()), len(plain)/minRecordBytes) // the header may claim any number
	t.outputBytes = len(plain) + count*recordGrowth
	if t.outputBytes > maxGuessBytes {
		t.outputBytes, err = encode(nil, t.header, plain, t.limits)
		t.isMeasured = true
	}
	return err
}

// writeOutput translates into a buffer for outputBytes. If that is too small, it sets the exact size, and returns errNoSpace.
func (t *translation) writeOutput(plain []byte) (Batch, error) {
	buf := buffers.Pool.Get(t.outputBytes)
	size, err := encode((*buf)[:0], t.header, plain, t.limits)
	if size > cap(*buf) {
		t.outputBytes = size
		t.isMeasured = true
		err = errNoSpace
	}
	if err != nil {
		buffers.Pool.Put(buf)
		return Batch{}, err
	}
	*buf = (*buf)[:size]
	return Batch{Parts: partsOf(*buf, int(t.header.Count())), Buffer: mem.NewBuffer(buf, &buffers.Pool)}, nil
}

// bufferBytes returns the memory of a buffer of n bytes. Its minimum also covers the bookkeeping of a small batch.
func bufferBytes(n int) int { return max(buffers.Capacity(n), buffers.MinPooled) }
