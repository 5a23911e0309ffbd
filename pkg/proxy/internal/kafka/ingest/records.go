package ingest

import (
	"math"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/rpc/buffers"
	"github.com/logd-io/logd/internal/rpc/kafkaerr"
	"github.com/logd-io/logd/pkg/record"
)

const (
	noTimestamp = -1
	maxMillis   = math.MaxInt64 / int64(time.Millisecond)
	// flagBytes is the size of a field that marks a null value or an empty key. All other fields have tags of one byte.
	flagBytes = 3

	minRecordsPerPart = 4096
)

// kafkaRecord is one record of a batch. Its slices point into the batch.
type kafkaRecord struct {
	key, value []byte // nil: null
	headers    []byte // as Kafka encodes them, without their count
	timestamp  int64  // in nanoseconds; 0: the leader sets it
	size       int    // as a log.v1.Record
}

// measure checks the uncompressed records of a batch, and returns the size of their translation.
func measure(h *Header, plain []byte, limits Limits) (size int, _ error) {
	in := input{rest: plain}
	counted := 0
	var r kafkaRecord
	for i := range h.Count() {
		if err := r.read(&in, h, i); err != nil {
			return 0, err
		}
		if r.size > limits.Record {
			return 0, kafkaerr.New(kerr.MessageTooLarge, "record %d has %d bytes, the limit is %d", i, r.size, limits.Record)
		}
		counted += r.size + record.Overhead
		if counted > limits.Batch {
			return 0, limits.batchTooLarge()
		}
		size += record.SizeInBatch(r.size)
	}
	if len(in.rest) > 0 {
		return 0, invalid("%d bytes follow the last of the batch's %d records", len(in.rest), h.Count())
	}
	return size, nil
}

// recordsPerPart returns how many records a part may have, for a batch whose translation has the given size.
//
// Where a part ends for its size, it exceeds record.KafkaPartBytes together with the next one. So even the largest batch
// fits record.MaxParts. The parts that remain leave space for the headers that an append-only topic adds to each record.
func recordsPerPart(count, size int) uint32 {
	spare := record.MaxParts - 2*(size+count*record.Overhead)/record.KafkaPartBytes - 2
	if spare <= 0 {
		return uint32(count)
	}
	return uint32(max(minRecordsPerPart, count/spare+1))
}

// encode translates records for which measure has returned size.
func encode(h *Header, plain []byte, size int) Batch {
	buf := buffers.Pool.Get(size)
	out := (*buf)[:0]
	in := input{rest: plain}
	maxRecords := recordsPerPart(int(h.Count()), size)
	var (
		r       kafkaRecord
		parts   []record.Part
		start   int // of the last part in out
		counted int // the size of the last part, with record.Overhead
	)
	for i := range h.Count() {
		_ = r.read(&in, h, i) // measure has checked it
		if i == 0 || parts[len(parts)-1].Count == maxRecords || counted+r.size+record.Overhead > record.KafkaPartBytes {
			parts = append(parts, record.Part{Joined: i > 0})
			start = len(out)
			counted = 0
		}
		counted += r.size + record.Overhead
		out = r.appendTo(out)
		last := &parts[len(parts)-1]
		last.Count++
		last.Records = out[start:]
	}
	return Batch{Parts: parts, Buffer: mem.NewBuffer(buf, &buffers.Pool)}
}

// read fills r with the next record of batch, which has the given index.
func (r *kafkaRecord) read(batch *input, h *Header, index int32) error {
	in := input{rest: batch.take(batch.varint())}
	in.take(1) // the attributes have no meaning
	millis := h.int64(atBaseTimestamp) + in.varint()
	in.varint() // the offset delta: records are numbered in their order, as in Kafka
	r.key = in.nullable()
	r.value = in.nullable()
	headersLeft := in.varint()
	r.headers = in.rest
	r.size = 0
	for ; headersLeft > 0 && len(in.rest) > 0; headersLeft-- {
		key := in.nullable()
		if !in.isCut && (key == nil || !utf8.Valid(key)) {
			return invalid("record %d has a header whose name is null or not UTF-8", index)
		}
		r.size += 1 + protowire.SizeBytes(sizeOfHeader(key, in.nullable()))
	}
	switch {
	case in.isCut || headersLeft != 0 || len(in.rest) > 0:
		return invalid("record %d of %d is missing, or its lengths do not add up", index, h.Count())
	case millis > maxMillis || millis < -maxMillis:
		return kafkaerr.New(kerr.InvalidTimestamp, "record %d has the timestamp %d, which is outside the years 1678 to 2261; give it in milliseconds", index, millis)
	}
	r.timestamp = nanosOf(millis)
	r.size += sizeOfValue(r.value) + sizeOfBytes(r.key)
	if r.timestamp != 0 {
		r.size += 1 + protowire.SizeVarint(uint64(r.timestamp))
	}
	if r.hasEmptyKey() {
		r.size += flagBytes
	}
	return nil
}

func (r *kafkaRecord) hasEmptyKey() bool { return r.key != nil && len(r.key) == 0 }

func nanosOf(millis int64) int64 {
	switch millis {
	case noTimestamp:
		return 0
	case 0:
		return 1 // the leader would replace 0
	}
	return millis * int64(time.Millisecond)
}

// appendTo appends r as a log.v1.Record with its length.
func (r *kafkaRecord) appendTo(out []byte) []byte {
	out = protowire.AppendVarint(out, uint64(r.size))
	out = appendBytes(out, record.FieldValue, r.value)
	out = appendBytes(out, record.FieldKey, r.key)
	in := input{rest: r.headers}
	for len(in.rest) > 0 {
		key := in.nullable()
		value := in.nullable()
		out = protowire.AppendTag(out, record.FieldHeaders, protowire.BytesType)
		out = protowire.AppendVarint(out, uint64(sizeOfHeader(key, value)))
		out = appendBytes(out, record.FieldHeaderKey, key)
		out = appendBytes(out, record.FieldHeaderValue, value)
		if value == nil {
			out = appendNumber(out, record.FieldHeaderNullValue, 1)
		}
	}
	if r.timestamp != 0 {
		out = appendNumber(out, record.FieldTimestamp, uint64(r.timestamp))
	}
	if r.hasEmptyKey() {
		out = appendNumber(out, record.FieldEmptyKey, 1)
	}
	if r.value == nil {
		out = appendNumber(out, record.FieldNullValue, 1)
	}
	return out
}

func sizeOfHeader(key, value []byte) int { return sizeOfBytes(key) + sizeOfValue(value) }

func sizeOfValue(value []byte) int {
	if value == nil {
		return flagBytes
	}
	return sizeOfBytes(value)
}

func sizeOfBytes(b []byte) int {
	if len(b) == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(len(b))
}

func appendBytes(out []byte, field protowire.Number, b []byte) []byte {
	if len(b) == 0 {
		return out
	}
	return protowire.AppendBytes(protowire.AppendTag(out, field, protowire.BytesType), b)
}

func appendNumber(out []byte, field protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(out, field, protowire.VarintType), n)
}
